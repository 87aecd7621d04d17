package lifetime

import (
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file decides when this node withdraws its values that other owners have overwritten or deleted. For example:
//
//  1. Node A writes key k, and B overwrites it. B's entry is the successor of A's.
//  2. A receives the successor, but keeps its own value: a holder that saw the withdrawal first would need a review.
//  3. A stores the successor, and all holders stay in contact for settleTime.
//  4. A withdraws its value. It does not wait for the holders if it is short of memory or quota.
//
// While a holder is away, step 3 takes hours. A search therefore examines only the values that have changed, until a
// summary of the others shows that one of them may be due.

// waiting summarizes the overwritten values that earlier searches found not yet due. Its times and deleters may also
// come from values that have since been removed, which only causes an earlier full search.
type waiting struct {
	contests uint64              // State.Contests at the last search
	access   *gossipstate.Access // the access list at the last search
	size     int                 // of the values in memory, in bytes
	retry    []string            // the keys to examine again even if they do not change

	since    time.Time        // when the first value was overwritten; zero if no value becomes due by time
	written  uint64           // the earliest wire.Entry.Written of their successors
	deleters map[wire.ID]bool // the owners of the successors that are tombstones
}

// withdrawals returns the withdrawals of the overwritten values whose successors are settled.
func (t *topic) withdrawals() (mutations []gossipstate.Mutation) {
	if len(t.own.beaten) == 0 {
		t.own.beaten, t.own.waiting = nil, nil
		return nil
	}
	space := t.node.Space(t.name)
	keys, suffice := t.changedBeaten(space)
	if !suffice {
		t.own.waiting = &waiting{access: t.access}
		keys = t.recount(slices.Sorted(maps.Keys(t.own.beaten)), true)
	}
	w, stored := t.own.waiting, t.node.Stored()
	w.contests, w.retry = t.state.Contests(), nil
	space.MemoryShort = space.MemoryShort || w.size > t.spare()
	for _, key := range keys {
		switch b := t.own.beaten[key]; {
		case !b.loaded && !b.since.Before(stored): // its successor is not on disk yet
			w.retry = append(w.retry, key)
		case t.mayWithdraw(key, b.since, space):
			mutations = append(mutations, keeper.End(t.state.GetOwned(t.cfg.Self, key), origin.Freed, t.marksEnd(key)))
			w.retry = append(w.retry, key) // the commit may fail
		case t.cfg.KeepsKeys || !t.state.Get(key).Live():
			w.add(b.since, t.state.Get(key))
		}
	}
	if t.pins.active.len() > 0 {
		t.own.waiting = nil // the state does not report the changes of pins
	}
	return mutations
}

// changedBeaten returns, sorted, the keys of the overwritten values that have changed since the last search. suffice is
// false if other values may be due too.
func (t *topic) changedBeaten(space Space) (keys []string, suffice bool) {
	w := t.own.waiting
	if w == nil || w.access != t.access || t.pins.active.len() > 0 {
		return nil, false
	}
	changed, complete := t.state.ContestedSince(w.contests)
	keys = t.recount(slices.Compact(slices.Sorted(slices.Values(append(changed, w.retry...)))), false)
	switch {
	case !complete:
		return nil, false
	case t.nearlyFull(t.cfg.Self, space.Quota):
		return nil, false
	case w.since.IsZero():
		return keys, true
	case space.MemoryShort, w.size > t.spare(), t.waitIsOver(w.since, w.written):
		return nil, false
	}
	for owner := range w.deleters {
		if t.nearlyFull(owner, space.Quota) {
			return nil, false
		}
	}
	return keys, true
}

// recount returns those of keys under which this node still has an overwritten value. It forgets the others, and
// updates waiting.size. fresh means that waiting.size does not include any of the keys yet.
func (t *topic) recount(keys []string, fresh bool) []string {
	w := t.own.waiting
	return slices.DeleteFunc(keys, func(key string) bool {
		b, tracked := t.own.beaten[key]
		if !fresh {
			w.size -= b.size
		}
		mine := t.state.GetOwned(t.cfg.Self, key)
		if !tracked || !t.isBeaten(mine) {
			delete(t.own.beaten, key)
			return true
		}
		b.size = TombstoneBytes + len(mine.Entry.Value)
		t.own.beaten[key], w.size = b, w.size+b.size
		return false
	})
}

func (w *waiting) add(since time.Time, successor gossipstate.Record) {
	if w.since.IsZero() {
		w.since, w.written = since, successor.Entry.Written
	}
	w.since, w.written = earlier(w.since, since), min(w.written, successor.Entry.Written)
	if !successor.Live() {
		put(&w.deleters, successor.Owner, true)
	}
}

// mayWithdraw reports whether the wait for a stored successor is over. Ending it early loses nothing on nodes of this
// release, because they pin a value that is withdrawn before its successor arrives.
func (t *topic) mayWithdraw(key string, since time.Time, space Space) bool {
	successor := t.state.Get(key)
	switch {
	case !t.cfg.KeepsKeys && successor.Live():
		// Nothing is pinned with time limits, and the successor goes when its owner is forgotten. This value then shows again.
		return t.nearlyFull(t.cfg.Self, space.Quota)
	case t.pins.active.get(key).hasDispute():
		return false // the successor may be withdrawn instead
	case t.own.beaten[key].overruled, t.waitIsOver(since, successor.Entry.Written):
		return true
	case space.MemoryShort, t.nearlyFull(t.cfg.Self, space.Quota):
		return true
	}
	// A tombstone takes its owner's quota for as long as it hides this value.
	return !successor.Live() && t.nearlyFull(successor.Owner, space.Quota)
}

// waitIsOver reports whether enough time has passed to withdraw a value that was overwritten at since, by an entry with
// the given Written.
func (t *topic) waitIsOver(since time.Time, written uint64) bool {
	if t.isSettled(since) || t.now.Sub(since) >= t.cfg.TombstoneTTL {
		return true
	}
	// Withdraw before the holders can forget this node: after that they no longer keep a tombstone to hide its value.
	return keeper.LongSilent(t.writtenAt(&wire.Entry{Written: written}), t.cfg.ForgetAfter, t.now)
}

func (t *topic) nearlyFull(owner wire.ID, quota wire.Limits) bool {
	d, _, _ := t.state.Digest(owner)
	return !wire.Limits{Entries: quota.Entries * 4 / 5, Bytes: quota.Bytes * 4 / 5}.Allow(&d)
}
