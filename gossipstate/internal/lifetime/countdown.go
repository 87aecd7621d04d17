package lifetime

import (
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/wallclock"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file measures the time to live of this node's own writes by its uptime, which a wrong wall clock does not
// affect. A write that precedes the first comparison of clocks is provisional. For example:
//
//  1. Node A boots with a clock that is two hours behind, and writes key k with a time to live of one hour.
//  2. For all other nodes k has already expired, and A too would delete it when NTP corrects A's clock.
//  3. A comparison with a peer, or a step of the clock, shows a later time. A signs k again with a later expiry.
//  4. A deletes k one hour of uptime after step 1.
//
// The entry keeps its clock and its time, and therefore beats no write that it did not beat before. The step in 3 may
// also be a suspension, and the key then expires late. After a comparison, a step is assumed to be a suspension.

// minExtension is the smallest extension of an expiry. A smaller difference counts as a measurement error. Guess.
const minExtension = time.Second

type countdown struct {
	clock   wire.Clock // of the entry
	written uint64     // of the entry

	began, ttl  time.Duration // began is an uptime
	provisional bool
}

func (c countdown) left(clock wallclock.Verdict) time.Duration {
	return c.ttl - (clock.Uptime - c.began)
}

// CountDown starts the countdown of a mutation with an expiry that this node has committed. The expiry already includes
// clock.Correction.
func (e *Engine) CountDown(name string, m gossipstate.Mutation, clock wallclock.Verdict) {
	t := e.topics[name]
	mine := t.state.GetOwned(e.cfg.Self, m.Key)
	if !mine.Live() || mine.Entry.Expires != m.Expires {
		return // a later mutation of the same commit has replaced it
	}
	put(&t.own.countdowns, mine.Entry.Key, countdown{
		clock: mine.Entry.Clock, written: mine.Entry.Written,
		began: clock.Uptime, ttl: untilExpiry(mine.Entry, clock), provisional: !clock.Compared,
	})
	if clock.Compared {
		return
	}
	if start := stampedStart(clock); t.own.provisionalStart.IsZero() || start.Before(t.own.provisionalStart) {
		t.own.provisionalStart = start
	}
}

// stampedStart returns the start time of the process, by the clock with which this node now stamps expiries.
func stampedStart(clock wallclock.Verdict) time.Time {
	return clock.Own.Add(clock.Correction - clock.Uptime)
}

// untilExpiry returns how long e has to live, by the clock with which this node stamps expiries.
func untilExpiry(e *wire.Entry, clock wallclock.Verdict) time.Duration {
	return time.UnixMilli(int64(e.Expires)).Sub(clock.Own.Add(clock.Correction))
}

// endCountdowns drops the countdowns of the values that a change of this node's copy has replaced.
func (t *topic) endCountdowns(change *gossipstate.Result) {
	for _, key := range change.Removed {
		delete(t.own.countdowns, key)
	}
	for _, e := range change.Changed {
		if c, counted := t.own.countdowns[e.Key]; counted && !c.measures(t.state.GetOwned(t.cfg.Self, e.Key)) {
			delete(t.own.countdowns, e.Key)
		}
	}
}

// measures reports whether mine is the write for which c was started.
func (c countdown) measures(mine gossipstate.Record) bool {
	if !mine.Live() || writeOf(mine).Copy {
		return false
	}
	return mine.Entry.Expires != 0 && mine.Entry.Clock == c.clock && mine.Entry.Written == c.written
}

// missingTime returns by how much the expiry of a provisional write has turned out to be too early, or 0.
func (t *topic) missingTime(key string, clock wallclock.Verdict) time.Duration {
	c := t.own.countdowns[key]
	if !c.provisional {
		return 0
	}
	if missing := c.left(clock) - untilExpiry(t.state.GetOwned(t.cfg.Self, key).Entry, clock); missing >= minExtension {
		return missing
	}
	return 0
}

// Extension returns the commit that extends the provisional writes on a topic. It has no mutations if none is due.
func (e *Engine) Extension(name string, now time.Time) Commit {
	e.now = now
	t, clock := e.topics[name], e.clock()
	switch {
	case t.own.provisionalStart.IsZero():
		return Commit{}
	case !clock.Compared && stampedStart(clock).Sub(t.own.provisionalStart) < minExtension:
		return Commit{}
	case !t.due(&t.own.nextExtension, policy.MaintainEvery):
		return Commit{}
	}
	var mutations []gossipstate.Mutation
	for _, key := range slices.Sorted(maps.Keys(t.own.countdowns)) {
		c, mine, missing := t.own.countdowns[key], t.state.GetOwned(e.cfg.Self, key), t.missingTime(key, clock)
		if missing > 0 && c.left(clock) > 0 && !t.isBeaten(mine) {
			mutations = append(mutations, extended(mine.Entry, missing))
		} else if clock.Compared {
			c.provisional = false
			t.own.countdowns[key] = c
		}
	}
	switch {
	case len(mutations) > 0: // the next call sees whether the commit has succeeded
	case clock.Compared:
		t.own.provisionalStart = time.Time{}
	default:
		t.own.provisionalStart = stampedStart(clock)
	}
	return t.commit(Extend, mutations)
}

// extended returns the mutation that signs the write e again with a later expiry.
func extended(e *wire.Entry, by time.Duration) gossipstate.Mutation {
	return gossipstate.Mutation{
		Key: e.Key, Value: e.Value, ContentType: e.ContentType, Ext: e.Ext, Clock: e.Clock, Written: e.Written,
		Expires: e.Expires + uint64(by.Milliseconds()) + 1, // rounded up
	}
}
