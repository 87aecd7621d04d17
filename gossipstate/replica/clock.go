// This file compares this node's wall clock with those of its neighbours, so that a wrong one deletes nothing.

package replica

import (
	"cmp"
	"sync"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/wallclock"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

// guardedClock is a wallclock.Guard on the real clocks. It is safe for concurrent use.
type guardedClock struct {
	mu    sync.Mutex
	start time.Time
	guard *wallclock.Guard
	ahead time.Duration // set only by tests, which share one wall clock
}

func newGuardedClock(cfg *Config) *guardedClock {
	now, limit := time.Now(), cmp.Or(cfg.MaxClockSkew, wallclock.DefaultLimit)
	checkWithin := wallclock.CheckWithin(cfg.Liveness.ForgetAfter)
	return &guardedClock{start: now, guard: wallclock.New(limit, checkWithin, now.Round(0))}
}

func (c *guardedClock) read() wallclock.Reading {
	now := time.Now()
	return wallclock.Reading{Wall: now.Round(0).Add(c.ahead), Uptime: now.Sub(c.start)}
}

func (c *guardedClock) judge() wallclock.Verdict {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.guard.Judge(c.read())
}

// assume takes in how far ahead release 0.7 found the clock.
func (c *guardedClock) assume(lead time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.guard.Assume(lead)
}

// compare takes in the neighbours' clocks. alone is whether there will be none to compare with.
func (c *guardedClock) compare(members []liveness.Member, alone bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.guard.CompareWith(members, alone, c.read())
}

// follow takes in the time of the member that this reader or follower reads from.
func (c *guardedClock) follow(member time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.guard.Follow(member, c.read())
}

// AgreedTime returns the time by which to decide that something has expired. That is this node's wall clock or, if it is
// ahead by Config.MaxClockSkew or more, that of its neighbours. A reader takes its member's time if they differ by
// that much. checked is false after the start until the clocks have been compared, for at most a minute; delete nothing
// meanwhile. AgreedTime does not block.
func (r *Replica) AgreedTime() (now time.Time, checked bool) {
	v := r.clock.judge()
	return v.Agreed, !v.Unchecked
}

// ClockOffset returns how far this node's wall clock is ahead of the median of the live members' known clocks. It is
// negative if the clock is behind, and nil if no clock is known.
func ClockOffset(members []Member) *time.Duration {
	var offsets []time.Duration
	for _, m := range members {
		if m.ClockKnown && m.Status == liveness.Alive.String() {
			offsets = append(offsets, -m.Clock)
		}
	}
	if len(offsets) == 0 {
		return nil
	}
	return new(wallclock.Median(offsets))
}
