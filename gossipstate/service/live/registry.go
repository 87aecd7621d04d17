// This file keeps this node's keys in line with its configuration and the results of its checks.

package live

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
)

// writeRetry is the delay before a failed write is repeated (guess).
const writeRetry = 2 * time.Second

// registry is the only writer of this node's keys. Those keys are also its only storage, so registrations survive whatever the node's
// other writes survive, including the loss of its disk.
type registry struct {
	s        *Services
	requests chan request
	wake     signal
	outcome  atomic.Pointer[outcome]

	// These belong to the goroutine of run.
	configured map[string]service.Definition // by ID
	synced     bool                          // see resume
	own        records
	checks     map[string]*check // by ID
	checking   sync.WaitGroup
	retry      <-chan time.Time // nil unless the last reconcile failed
}

type request struct {
	run    func(context.Context, *registry) error
	result chan error
}

// outcome is the result of a reconcile.
type outcome struct {
	own records
	err error
}

// do runs f in the goroutine of run, with the context of run.
func (r *registry) do(ctx context.Context, f func(context.Context, *registry) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	req := request{f, make(chan error, 1)}
	select {
	case r.requests <- req:
		return <-req.result
	case <-r.s.stopped:
		return replica.ErrStopped
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r *registry) run(ctx context.Context) error {
	defer r.checking.Wait()
	r.checks = map[string]*check{}
	_ = r.reconcile(ctx)
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case req := <-r.requests:
			req.result <- req.run(ctx, r)
		case <-r.wake:
			_ = r.reconcile(ctx)
		case <-r.retry:
			_ = r.reconcile(ctx)
		}
	}
}

// resume lets the registry write without a request. Before the first sync, its records may come from an old disk, and such a write would
// override the later changes that peers hold.
func (r *registry) resume(ctx context.Context) error {
	return r.do(ctx, func(ctx context.Context, r *registry) error {
		r.synced = true
		_ = r.reconcile(ctx)
		return nil
	})
}

// watchOwnKeys wakes the registry after each change of this node's keys, which includes their recovery from peers.
func (r *registry) watchOwnKeys(ctx context.Context) error {
	for e, err := range r.s.topic.Changes(ctx, service.Prefix) {
		if err != nil {
			return err
		}
		if e.Kind == replica.Synced || e.New.Owner == r.s.self() {
			r.wake.raise()
		}
	}
	return nil
}

// reconcile starts and stops checks, and writes the records that are out of date. It records a failure and schedules a retry.
func (r *registry) reconcile(ctx context.Context) error {
	g, err := r.s.replica.Generation(ctx)
	if err = cmp.Or(err, r.read(ctx)); err == nil && r.synced {
		err = r.updateRecords(ctx, g)
		err = cmp.Or(r.applyConfigured(ctx), err) // a write of its own, so that a full quota does not hold back results
	}
	for id := range r.checks {
		if r.own.byID[id] == nil {
			r.stopCheck(id)
		}
	}
	if err != nil && r.retry == nil && ctx.Err() == nil {
		r.s.cfg.Logger.Warn("cannot publish this node's services; will retry", "error", err)
	}
	if r.retry = nil; err != nil {
		r.retry = time.After(writeRetry)
	}
	r.outcome.Store(&outcome{r.own, err})
	return err
}

// updateRecords runs the checks of the existing records and writes their results, for generation g.
func (r *registry) updateRecords(ctx context.Context, g gossipstate.Generation) error {
	var mutations []gossipstate.Mutation
	for _, held := range r.own.sorted {
		record := held.Record
		d, configured := r.configured[record.ID]
		if configured {
			record = record.Redefined(d, true)
		} else {
			d = record.Definition()
		}
		if c := r.ensureCheck(ctx, d); c != nil {
			if failure := c.result.Load(); failure != nil {
				record = record.WithResult(g, *failure)
			}
		}
		mutations = append(mutations, r.put(record)...)
	}
	return r.write(ctx, mutations...)
}

// applyConfigured adds and removes configured instances in one commit, so that a change of an ID leaves no gap.
func (r *registry) applyConfigured(ctx context.Context) error {
	var removed, added []gossipstate.Mutation
	for _, held := range r.own.sorted {
		if _, configured := r.configured[held.ID]; held.Configured && !configured {
			removed = append(removed, gossipstate.Mutation{Key: service.Prefix + held.ID, Delete: true})
		}
	}
	for _, d := range r.configured {
		if r.own.byID[d.ID] == nil {
			added = append(added, r.put(service.Record{}.Redefined(d, true))...)
		}
	}
	if len(r.own.sorted)-len(removed)+len(added) > service.MaxInstances {
		return ErrTooMany
	}
	return r.write(ctx, slices.Concat(removed, added)...)
}

// put returns the mutation that stores record, or none if it is stored already.
func (r *registry) put(record service.Record) []gossipstate.Mutation {
	if r.own.get(record.ID).Equal(record) {
		return nil
	}
	return []gossipstate.Mutation{{Key: service.Prefix + record.ID, Value: record.Encode()}}
}

func (r *registry) write(ctx context.Context, mutations ...gossipstate.Mutation) error {
	if len(mutations) == 0 {
		return nil
	}
	if _, err := r.s.topic.Write(ctx, mutations...); err != nil {
		return err
	}
	return r.read(ctx)
}

func (r *registry) read(ctx context.Context) error {
	values, err := r.s.ownValues(ctx)
	if err == nil {
		r.own = r.own.next(values)
	}
	return err
}
