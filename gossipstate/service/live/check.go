// This file runs the checks of this node's instances, and decides when their status changes.

package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/service"
)

// All are guesses.
const (
	defaultRise = 1
	defaultFall = 2
	secondLook  = time.Second // the longest pause after a first failure
)

// check is the running check of one instance.
type check struct {
	service.Definition
	stop     context.CancelFunc
	result   atomic.Pointer[error] // of the run at which the check began to pass or fail; nil if there is none
	ran      chan struct{}         // closed after the first probe
	renewals chan renewal
	reported bool // result is this check's own; belongs to its goroutine
}

// renewal is an application's report to a TTL check.
type renewal struct {
	failure error
	taken   chan struct{}
}

// ensureCheck returns the running check of d, or nil if d has none. A new check continues from the status of was.
func (r *registry) ensureCheck(ctx context.Context, d service.Definition, was service.Entry) *check {
	d.Tags, d.Meta = nil, nil
	if c := r.checks[d.ID]; c != nil && reflect.DeepEqual(c.Definition, d) {
		return c
	}
	if r.stopCheck(d.ID); d.Interval == 0 && d.CheckTTL == 0 {
		return nil
	}
	ctx, stop := context.WithCancel(ctx)
	c := &check{Definition: d, stop: stop, ran: make(chan struct{}), renewals: make(chan renewal)}
	if !was.Pending {
		var failure error
		if was.Failing {
			failure = errors.New(was.Output)
		}
		c.result.Store(&failure)
	}
	run := c.runProbes
	if d.CheckTTL != 0 {
		run = c.awaitRenewals
	}
	r.checks[d.ID] = c
	r.checking.Go(func() { run(ctx, r.s) })
	return c
}

func (r *registry) stopCheck(id string) {
	if c := r.checks[id]; c != nil {
		c.stop()
		delete(r.checks, id)
	}
}

// runProbes probes at once and then every Interval.
func (c *check) runProbes(ctx context.Context, s *Services) {
	var passes, failures int // in a row
	for first := true; ; first = false {
		failure := c.probe(ctx, s.cfg.RunCommand)
		if ctx.Err() != nil {
			return
		}
		if failure == nil {
			passes, failures = passes+1, 0
		} else {
			passes, failures = 0, failures+1
		}
		confirmed := passes == cmp.Or(c.Rise, defaultRise) || failures == cmp.Or(c.Fall, defaultFall)
		if confirmed || c.result.Load() == nil {
			c.report(s, failure)
		}
		pause := c.Interval
		if first {
			close(c.ran)
			pause -= rand.N(pause / 2) // spreads checks that started together
		}
		if failures == 1 {
			pause = min(pause, secondLook)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

func (c *check) awaitRenewals(ctx context.Context, s *Services) {
	close(c.ran)
	for expiry := time.NewTimer(c.CheckTTL); ; {
		select {
		case r := <-c.renewals:
			expiry.Reset(c.CheckTTL)
			c.report(s, r.failure)
			close(r.taken)
		case <-expiry.C:
			c.report(s, fmt.Errorf("not renewed within %s", c.CheckTTL))
		case <-ctx.Done():
			return
		}
	}
}

// report publishes a result if it changes the status, or is this check's first.
func (c *check) report(s *Services, failure error) {
	last := c.result.Load()
	if c.reported && (*last == nil) == (failure == nil) {
		return
	}
	c.reported = true
	c.result.Store(&failure)
	s.registry.markDirty(c.ID)
	s.registry.wake.raise()
	if failure != nil {
		s.cfg.Logger.Warn("a service's check is failing", "instance", c.ID, "error", failure)
	} else if last != nil && *last != nil {
		s.cfg.Logger.Info("a service's check is passing", "instance", c.ID)
	}
}
