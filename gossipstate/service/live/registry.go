// This file keeps this node's keys in line with its configuration and the results of its checks.

package live

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/layer"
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

	mu      sync.Mutex
	dirty   map[string]bool // IDs whose records may be out of date
	own     records         // changed only by the goroutine of run, which reads it without the lock
	failure error           // of the last reconcile

	// These belong to the goroutine of run.
	configured map[string]service.Definition // by ID
	synced     bool                          // see resume
	keys       *replica.Tracker
	generation gossipstate.Generation // at the last reconcile
	inherited  announcement           // by an earlier process
	announced  announcement           // by this one
	checks     map[string]checkSet    // by ID
	checking   sync.WaitGroup
	retry      <-chan time.Time // nil unless the last reconcile failed
}

type request struct {
	run    func(context.Context, *registry) error
	result chan error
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
		return layer.Stopped(r.s.replica)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r *registry) run(ctx context.Context) (err error) {
	defer r.checking.Wait()
	if r.keys, err = r.s.topic.Track(ctx, service.Prefix); err != nil {
		return err
	}
	if r.inherited, err = r.s.announcementOf(ctx, r.s.self()); err != nil {
		return err
	}
	r.checks = map[string]checkSet{}
	_ = r.reconcile(ctx)
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case req := <-r.requests:
			req.result <- req.run(ctx, r)
		case <-r.wake:
			_ = r.reconcile(ctx)
		case <-r.keys.Changed(): // includes the recovery of this node's keys from peers
			if r.retry == nil {
				_ = r.reconcile(ctx)
			}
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
		r.markAllDirty()
		_ = r.reconcile(ctx)
		return nil
	})
}

func (r *registry) markDirty(ids ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.dirty == nil {
		r.dirty = map[string]bool{}
	}
	for _, id := range ids {
		r.dirty[id] = true
	}
}

func (r *registry) markAllDirty() {
	r.markDirty(slices.Collect(maps.Keys(r.own.byID))...)
	r.markDirty(slices.Collect(maps.Keys(r.configured))...)
}

func (r *registry) takeDirty() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	ids := slices.Collect(maps.Keys(r.dirty))
	r.dirty = nil
	return ids
}

// reconcile starts and stops checks, and writes the records that are out of date. It records a failure and schedules a retry.
func (r *registry) reconcile(ctx context.Context) error {
	g, err := r.s.replica.Generation(ctx)
	if err = cmp.Or(err, r.read(ctx)); err != nil {
		return err // the node is stopping
	}
	if g != r.generation {
		r.generation = g
		r.markAllDirty()
	}
	ids := r.takeDirty()
	for _, id := range ids {
		if r.own.byID[id] == nil {
			r.checks[id].stop()
			delete(r.checks, id)
		}
	}
	if r.synced {
		err = r.updateRecords(ctx, ids)
		err = cmp.Or(r.applyConfigured(ctx, ids), err) // a write of its own, so that a full quota holds back no results
	}
	if err != nil && r.retry == nil && ctx.Err() == nil {
		r.s.cfg.Logger.Warn("cannot publish this node's services; will retry", "error", err)
	}
	if r.retry = nil; err != nil {
		r.markDirty(ids...)
		r.retry = time.After(writeRetry)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failure = err
	return err
}

// checked returns the record that an existing instance should have, and its checks, which it starts if necessary.
func (r *registry) checked(ctx context.Context, id string) (service.Record, checkSet) {
	record := r.own.get(id)
	d, configured := r.configured[id]
	if configured {
		record = record.Redefined(d, true)
	} else {
		d = r.s.sealer.definition(record)
	}
	running := r.ensureChecks(ctx, d, r.inherited.amend(record, r.generation, time.Now()))
	return record.MapChecks(func(name string, held service.Record) service.Record {
		if c := running[name]; c != nil && c.result.Load() != nil {
			return held.WithResult(r.generation, *c.result.Load())
		}
		return held
	}), running
}

// updateRecords runs the checks of existing records and writes their results. It announces the failures that it cannot write.
func (r *registry) updateRecords(ctx context.Context, ids []string) error {
	var mutations []gossipstate.Mutation
	var failing []string
	for _, id := range ids {
		held := r.own.byID[id]
		if held == nil {
			continue
		}
		record, _ := r.checked(ctx, id)
		mutations = append(mutations, r.put(record)...)
		if record.Failing && !held.Failing {
			failing = append(failing, id)
		}
	}
	err := r.write(ctx, mutations...)
	if err == nil {
		failing = nil
	}
	return cmp.Or(err, r.announceFailing(ctx, failing))
}

// applyConfigured adds and removes configured instances in one commit, so that a change of an ID leaves no gap.
func (r *registry) applyConfigured(ctx context.Context, ids []string) error {
	var removed, added []gossipstate.Mutation
	for _, id := range ids {
		switch d, configured := r.configured[id]; {
		case configured && r.own.byID[id] == nil:
			added = append(added, r.put(service.Record{}.Redefined(d, true))...)
		case !configured && r.own.get(id).Configured:
			removed = append(removed, gossipstate.Mutation{Key: service.Prefix + id, Delete: true})
		}
	}
	if len(r.own.byID)-len(removed)+len(added) > service.MaxInstances {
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
	changes, snapshot, err := takeChanges(ctx, r.keys)
	if snapshot {
		r.markAllDirty()
	}
	r.mu.Lock()
	ids := r.own.apply(changes[r.s.self()], snapshot)
	r.mu.Unlock()
	r.markDirty(ids...)
	return err
}
