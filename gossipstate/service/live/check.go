// This file runs the checks of this node's instances, and decides when their status changes.

package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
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

// check is one running check of an instance.
type check struct {
	service.Definition
	stop     context.CancelFunc
	result   atomic.Pointer[error] // of the run at which the check began to pass, warn or fail; nil if there is none
	ran      chan struct{}         // closed after the first probe
	renewals chan renewal
	reported bool // result is this check's own; belongs to its goroutine
}

// renewal is an application's report to a TTL check.
type renewal struct {
	failure error
	taken   chan struct{}
}

// checkSet holds the running checks of one instance, by their names in service.Definition.EachCheck.
type checkSet map[string]*check

// ensureChecks starts and stops the checks of an instance to match d. A new check continues from its status in was.
func (r *registry) ensureChecks(ctx context.Context, d service.Definition, was service.Record) checkSet {
	old, next := maps.Clone(r.checks[d.ID]), checkSet{}
	for name, wanted := range d.EachCheck() {
		wanted.Tags, wanted.Meta = nil, nil
		if c := old[name]; c != nil && reflect.DeepEqual(c.Definition, wanted) {
			next[name] = c
			delete(old, name)
		} else if wanted.Interval != 0 || wanted.CheckTTL != 0 {
			next[name] = r.startCheck(ctx, wanted, was.CheckNamed(name).At(r.generation))
		}
	}
	old.stop()
	r.checks[d.ID] = next
	return next
}

func (r *registry) startCheck(ctx context.Context, d service.Definition, was service.Entry) *check {
	ctx, stop := context.WithCancel(ctx)
	c := &check{Definition: d, stop: stop, ran: make(chan struct{}), renewals: make(chan renewal)}
	if !was.Pending {
		var failure error
		if was.Failing {
			failure = errors.New(was.Output)
		} else if was.Warning {
			failure = service.Warning{Cause: errors.New(was.Output)}
		}
		c.result.Store(&failure)
	}
	run := c.runProbes
	if d.CheckTTL != 0 {
		run = c.awaitRenewals
	}
	r.checking.Go(func() { run(ctx, r.s) })
	return c
}

func (s checkSet) stop() {
	for _, c := range s {
		c.stop()
	}
}

// runProbes probes at once and then every Interval.
func (c *check) runProbes(ctx context.Context, s *Services) {
	var passes, failures int // in a row
	for first := true; ; first = false {
		failure := c.probe(ctx, s.runCommand)
		if ctx.Err() != nil {
			return
		}
		if service.Fails(failure) {
			passes, failures = 0, failures+1
		} else {
			passes, failures = passes+1, 0
		}
		switch last := c.result.Load(); {
		case last == nil, passes >= cmp.Or(c.Rise, defaultRise), failures >= cmp.Or(c.Fall, defaultFall):
			c.report(s, failure)
		case c.WarnAfter > 0 && failures >= c.WarnAfter && !service.Fails(*last):
			c.report(s, service.Warning{Cause: failure})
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
	if c.reported && (*last == nil) == (failure == nil) && service.Fails(*last) == service.Fails(failure) {
		return
	}
	c.reported = true
	c.result.Store(&failure)
	s.registry.markDirty(c.ID)
	s.registry.wake.raise()
	switch {
	case service.Fails(failure):
		s.cfg.Logger.Warn("a service's check is failing", "instance", c.ID, "error", failure)
	case failure != nil:
		s.cfg.Logger.Info("a service's check warns", "instance", c.ID, "error", failure)
	case last != nil && *last != nil:
		s.cfg.Logger.Info("a service's check is passing", "instance", c.ID)
	}
}
