package lifetime

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/tidwall/btree"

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

// countdowns holds the countdowns by key, and in the order in which they end. The zero value is empty.
type countdowns struct {
	byKey map[string]countdown
	byEnd any // use endsOf; a generic type here would be compiled again by every package that can reach it
}

func endsOf(cs *countdowns) *btree.BTreeG[countdownEnd] {
	return cs.byEnd.(*btree.BTreeG[countdownEnd])
}

type countdownEnd struct {
	uptime time.Duration
	key    string
}

func (c countdown) end(key string) countdownEnd {
	return countdownEnd{c.began + min(c.ttl, math.MaxInt64-max(0, c.began)), key} // the longest time to live would overflow
}

func (cs *countdowns) start(key string, c countdown) {
	if cs.byEnd == nil {
		cs.byEnd = btree.NewBTreeGOptions(func(a, b countdownEnd) bool {
			return a.uptime < b.uptime || a.uptime == b.uptime && a.key < b.key
		}, btree.Options{NoLocks: true})
	}
	cs.stop(key)
	put(&cs.byKey, key, c)
	endsOf(cs).Set(c.end(key))
}

func (cs *countdowns) stop(key string) {
	if c, counted := cs.byKey[key]; counted {
		delete(cs.byKey, key)
		endsOf(cs).Delete(c.end(key))
	}
}

// ended returns the keys that have no time left at uptime.
func (cs *countdowns) ended(uptime time.Duration) (keys []string) {
	if cs.byEnd == nil {
		return nil
	}
	endsOf(cs).Scan(func(end countdownEnd) bool {
		if end.uptime <= uptime {
			keys = append(keys, end.key)
		}
		return end.uptime <= uptime
	})
	return keys
}

// CountDown starts the countdown of a mutation with an expiry that this node has committed. The expiry already includes
// clock.Correction.
func (e *Engine) CountDown(name string, m gossipstate.Mutation, clock wallclock.Verdict) {
	t := e.topics[name]
	mine := t.state.GetOwned(e.cfg.Self, m.Key)
	if !mine.Live() || mine.Entry.Expires != m.Expires {
		return // a later mutation of the same commit has replaced it
	}
	t.own.countdowns.start(mine.Entry.Key, countdown{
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

// CountDownStored makes this node's stored writes on a topic provisional, because their expiries may have been moved
// earlier by lead. Extension then moves them back.
func (e *Engine) CountDownStored(name string, lead time.Duration) {
	t, clock := e.topics[name], e.clock()
	clock.Compared = false
	for _, key := range t.state.Expired(e.cfg.Self, time.UnixMilli(math.MaxInt64)) {
		mine := t.state.GetOwned(e.cfg.Self, key)
		if writeOf(mine).Copy {
			continue
		}
		setBack := max(0, time.UnixMilli(int64(mine.Entry.Written)).Sub(clock.Own))
		clock.Correction = setBack - lead
		e.CountDown(name, gossipstate.Mutation{Key: key, Expires: mine.Entry.Expires}, clock)
	}
}

// Extending reports whether a provisional write waits for its extension.
func (e *Engine) Extending() bool {
	return slices.ContainsFunc(e.sorted, func(t *topic) bool { return len(t.extensions(e.clock())) > 0 })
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
		t.own.countdowns.stop(key)
	}
	for _, e := range change.Changed {
		if c, counted := t.own.countdowns.byKey[e.Key]; counted && !c.measures(t.state.GetOwned(t.cfg.Self, e.Key)) {
			t.own.countdowns.stop(e.Key)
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
	c := t.own.countdowns.byKey[key]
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
	case t.own.provisionalStart.IsZero(), !e.node.Self.Writable():
		return Commit{}
	case !clock.Compared && stampedStart(clock).Sub(t.own.provisionalStart) < minExtension:
		return Commit{}
	case !t.due(&t.own.nextExtension, policy.MaintainEvery):
		return Commit{}
	}
	mutations := t.extensions(clock)
	switch {
	case len(mutations) > 0: // the next call sees whether the commit has succeeded
	case clock.Compared:
		t.own.provisionalStart = time.Time{}
		for key, c := range t.own.countdowns.byKey {
			c.provisional = false
			t.own.countdowns.byKey[key] = c
		}
	default:
		t.own.provisionalStart = stampedStart(clock)
	}
	return t.commit(Extend, mutations)
}

// extensions returns the mutations that extend the provisional writes whose expiry is too early.
func (t *topic) extensions(clock wallclock.Verdict) (mutations []gossipstate.Mutation) {
	for _, key := range slices.Sorted(maps.Keys(t.own.countdowns.byKey)) {
		mine, missing := t.state.GetOwned(t.cfg.Self, key), t.missingTime(key, clock)
		if missing > 0 && t.own.countdowns.byKey[key].left(clock) > 0 && !t.isBeaten(mine) {
			mutations = append(mutations, extended(mine.Entry, missing))
		}
	}
	return mutations
}

// extended returns the mutation that signs the write e again with a later expiry.
func extended(e *wire.Entry, by time.Duration) gossipstate.Mutation {
	return gossipstate.Mutation{
		Key: e.Key, Value: e.Value, ContentType: e.ContentType, Ext: e.Ext, Clock: e.Clock, Written: e.Written,
		Expires: e.Expires + uint64(by.Milliseconds()) + 1, // rounded up
	}
}
