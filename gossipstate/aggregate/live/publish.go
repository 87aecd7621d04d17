// This file changes and publishes this node's gauges.

package live

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/aggregate"
	"github.com/p2pnode/p2pnode/gossipstate/aggregate/internal/estimate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/layer"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// retryAfter is the delay after a failed write of a deferred change (guess).
const retryAfter = 5 * time.Second

// Options are the options of Set. The zero value reports an exact gauge without expiry.
type Options struct {
	// Estimate sends the value by push-sum instead of the replicated state. Only the name is published, so later changes of the value
	// cost nothing. The gauge is kept in memory only: set it again after a restart.
	Estimate bool
	// TTL withdraws the gauge unless it is set again within this time. It is 0 for no expiry, and otherwise at least 1 s.
	TTL time.Duration
}

// Set reports a value under name, in place of this node's previous one. This node's own results include it at once.
//
// A node publishes at most once per aggregate.Interval, so Set may defer the publication; it then returns the remaining delay. A deferred
// change is lost if the process ends first, unless Flush is called. With a delay of 0 an exact gauge is on disk, and survives restarts.
//
// After an error nothing has changed. Errors: *gossipstate.NameError, aggregate.ErrInvalid, aggregate.ErrTooMany, ErrNotAllowed,
// ErrNoEstimates and those of replica.Topic.Write.
func (a *Aggregator) Set(ctx context.Context, name string, value float64, o Options) (delay time.Duration, err error) {
	g := aggregate.Gauge{Name: name, Value: value, Estimated: o.Estimate}
	if err := g.Validate(); err != nil {
		return 0, err
	}
	switch {
	case o.TTL != 0 && o.TTL < time.Second:
		return 0, fmt.Errorf("%w: the time to live is %s, but must be at least 1s", aggregate.ErrInvalid, o.TTL)
	case o.Estimate && (!a.estimates || a.replica.OpenedByMember()):
		return 0, ErrNoEstimates
	}
	return a.submit(ctx, change{edit: func(ctx context.Context, r estimate.Reporter) (estimate.Reporter, error) {
		if err := a.admit(ctx, g); err != nil {
			return r, err
		}
		if o.TTL != 0 {
			g.Expires = a.countdowns.start(name, time.Now().Add(o.TTL))
		}
		return r.Set(g)
	}})
}

// admit checks g against the access list and the network's limit of estimated names.
func (a *Aggregator) admit(ctx context.Context, g aggregate.Gauge) error {
	if !a.replica.Contributes(a.self, aggregate.Key) {
		return ErrNotAllowed
	}
	if old, _ := (aggregate.Member{Gauges: a.gaugesOf(a.self)}).Gauge(g.Name); !g.Estimated || old.Estimated {
		return nil
	}
	v, err := a.view(ctx)
	if err != nil {
		return err
	}
	if names := v.names(true); names[g.Name] == 0 && len(names) >= estimate.MaxEstimated {
		return fmt.Errorf("%w: the network already estimates %d names, and the limit is %d", aggregate.ErrTooMany, len(names), estimate.MaxEstimated)
	}
	return nil
}

// Delete withdraws this node's gauge. The delay is that of Set. It returns replica.ErrNotFound if this node does not report the gauge.
func (a *Aggregator) Delete(ctx context.Context, name string) (delay time.Duration, err error) {
	if err := (aggregate.Gauge{Name: name}).Validate(); err != nil {
		return 0, err
	}
	return a.submit(ctx, change{edit: func(_ context.Context, r estimate.Reporter) (estimate.Reporter, error) {
		r, found := r.Delete(name)
		if !found {
			return r, fmt.Errorf("gauge %q: %w", name, replica.ErrNotFound)
		}
		return r, nil
	}})
}

// Flush publishes deferred changes at once. Call it before an orderly stop; calling it often defeats the limit on traffic.
func (a *Aggregator) Flush(ctx context.Context) error {
	_, err := a.submit(ctx, change{flush: true})
	return err
}

// Gauges returns the gauges that this node reports, sorted by name.
func (a *Aggregator) Gauges(ctx context.Context) ([]aggregate.Gauge, error) {
	if err := a.await(ctx); err != nil {
		return nil, err
	}
	return slices.Clone(a.gaugesOf(a.self)), nil
}

// change is a request to the goroutine of publish. The zero value only handles what is due.
type change struct {
	edit  func(context.Context, estimate.Reporter) (estimate.Reporter, error) // may be nil
	flush bool                                                                // publish even if that is not due
	done  chan outcome
}

type outcome struct {
	delay time.Duration
	err   error
}

func (a *Aggregator) submit(ctx context.Context, c change) (time.Duration, error) {
	if err := a.await(ctx); err != nil {
		return 0, err
	}
	c.done = make(chan outcome, 1)
	select {
	case a.changes <- c:
		o := <-c.done // wait even if ctx ends, so that an error always means that nothing has changed
		return o.delay, o.err
	case <-ctx.Done():
		return 0, ctx.Err()
	case <-a.stopped:
		return 0, layer.Stopped(a.replica)
	}
}

// publish owns this node's Reporter. It applies changes one at a time, and writes the entry when that is due.
func (a *Aggregator) publish(ctx context.Context, followed <-chan struct{}) error {
	select {
	case <-followed:
	case <-ctx.Done():
		return ctx.Err()
	}
	var r estimate.Reporter
	if err := a.refresh(ctx, &r); err != nil {
		return err
	}
	close(a.loaded)
	var retry time.Time
	for {
		var due <-chan time.Time
		if deadline, ok := r.Deadline(); ok {
			due = time.After(max(time.Until(deadline), time.Until(retry)))
		}
		var c change
		select {
		case <-ctx.Done():
			return ctx.Err()
		case c = <-a.changes:
		case <-a.ownChanged:
		case <-due:
		}
		delay, err := a.apply(ctx, &r, c)
		if c.done != nil {
			c.done <- outcome{delay, err}
		} else if err != nil || a.clockIsAhead() { // the deadline of a gauge then comes too early
			retry = time.Now().Add(retryAfter)
		}
	}
}

func (a *Aggregator) clockIsAhead() bool {
	own := time.Now()
	agreed, _ := a.replica.AgreedTime()
	return agreed.Before(own)
}

// refresh brings r up to date with the stored entry and the clock.
func (a *Aggregator) refresh(ctx context.Context, r *estimate.Reporter) error {
	stored, err := a.topic.Get(ctx, aggregate.Key, a.self)
	if err != nil && !errors.Is(err, replica.ErrNotFound) {
		return err
	}
	now, _ := a.replica.AgreedTime()
	a.keep(r, a.countdowns.expire(r.Load(stored.Value).Expire(now), time.Now()))
	return nil
}

// countdowns holds when each gauge that this process has set expires, by the monotonic clock. A gauge thus goes on time
// even if the neighbours' clocks are behind this node's.
type countdowns map[string]time.Time

// start returns the gauge's Expires.
func (c countdowns) start(name string, end time.Time) uint64 {
	c[name] = end
	return uint64(end.UnixMilli())
}

// expire returns r without the gauges whose countdown has ended.
func (c countdowns) expire(r estimate.Reporter, now time.Time) estimate.Reporter {
	own := aggregate.Member{Gauges: r.Gauges()}
	for name, end := range c {
		switch g, _ := own.Gauge(name); {
		case g.Expires != uint64(end.UnixMilli()): // it is gone, or has been set again
			delete(c, name)
		case !now.Before(end):
			r, _ = r.Delete(name)
		}
	}
	return r
}

// apply carries out c and returns the time until the next publication, or 0 if none is pending. After an error, r does not include c.
func (a *Aggregator) apply(ctx context.Context, r *estimate.Reporter, c change) (delay time.Duration, err error) {
	if err := a.refresh(ctx, r); err != nil {
		return 0, err
	}
	next := *r
	if c.edit != nil {
		if next, err = c.edit(ctx, next); err != nil {
			return 0, err
		}
	}
	if due, pending := next.Pending(); pending {
		if delay = time.Until(due); delay <= 0 || c.flush {
			if next, err = a.write(ctx, next); err != nil {
				return 0, err
			}
			delay = 0
		}
	}
	a.keep(r, next)
	return delay, nil
}

func (a *Aggregator) write(ctx context.Context, r estimate.Reporter) (estimate.Reporter, error) {
	v, err := a.view(ctx)
	if err != nil {
		return r, err
	}
	r, value := r.Publish(time.Now(), v.reporters())
	if _, err := a.topic.Write(ctx, gossipstate.Mutation{Key: aggregate.Key, Value: value, Delete: value == nil}); err != nil {
		a.count(&a.stats.PublishFailed)
		return r, err
	}
	a.count(&a.stats.Published)
	return r, nil
}

// keep replaces r and shows its gauges to the other goroutines.
func (a *Aggregator) keep(r *estimate.Reporter, next estimate.Reporter) {
	*r = next
	a.mu.Lock()
	defer a.mu.Unlock()
	a.own = next.Gauges()
}
