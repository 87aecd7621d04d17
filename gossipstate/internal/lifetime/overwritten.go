package lifetime

import (
	"cmp"
	"maps"
	"math"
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
// Step 3 takes a minute, and hours while a holder is away. A search therefore examines only the values that have changed, and those
// whose wait may be over. It examines all only if a shortage ends their wait, or if the changes were too many to be listed.

// cohortSize is the most keys in a cohort. One value that is due causes all of them to be examined. Guess.
const cohortSize = 256

// waiting summarizes the overwritten values that earlier searches found not yet due. Its cohorts and deleters may also
// come from values that have since changed, which only causes an earlier examination.
type waiting struct {
	contests uint64              // State.Contests at the last search
	access   *gossipstate.Access // the access list at the last search
	size     int                 // of the values in memory, in bytes
	retry    []string            // the keys to examine again even if they do not change

	cohorts  []cohort         // the values that become due by time
	listed   int              // keys in cohorts; one that has changed may be in several
	deleters map[wire.ID]bool // the owners of the successors that are tombstones
}

// cohort holds values that were overwritten at about the same time.
type cohort struct {
	keys    []string
	since   time.Time // when the first was overwritten
	written uint64    // the earliest wire.Entry.Written of their successors
}

// waiter is a value that becomes due by time.
type waiter struct {
	key       string
	since     time.Time // when it was overwritten
	successor gossipstate.Record
}

// withdrawals returns the withdrawals of the overwritten values whose successors are settled.
func (t *topic) withdrawals() (mutations []gossipstate.Mutation) {
	if len(t.own.beaten) == 0 {
		t.own.beaten, t.own.waiting = nil, nil
		return nil
	}
	space := t.node.Space(t.name)
	keys, suffice := t.candidates(space)
	if !suffice {
		t.own.waiting = &waiting{access: t.access}
		keys = t.recount(slices.Sorted(maps.Keys(t.own.beaten)), true)
	}
	w, stored := t.own.waiting, t.node.Stored()
	w.contests, w.retry = t.state.Contests(), t.pinnedBeaten() // the pins may end before the next search
	space.MemoryShort = space.MemoryShort || w.size > t.spare()
	var waiters []waiter
	for _, key := range keys {
		switch b := t.own.beaten[key]; {
		case !b.loaded && !b.since.Before(stored): // its successor is not on disk yet
			w.retry = append(w.retry, key)
		case t.mayWithdraw(key, b.since, space):
			mutations = append(mutations, keeper.End(t.state.GetOwned(t.cfg.Self, key), origin.Freed, t.marksEnd(key)))
			w.retry = append(w.retry, key) // the commit may fail
		case t.cfg.KeepsKeys || !t.state.Get(key).Live():
			waiters = append(waiters, waiter{key, b.since, t.state.Get(key)})
		}
	}
	w.add(waiters)
	return mutations
}

// candidates returns, sorted, the keys of the overwritten values that have changed since the last search, or whose wait may be over.
// suffice is false if other values may be due too.
func (t *topic) candidates(space Space) (keys []string, suffice bool) {
	w := t.own.waiting
	if w == nil || w.access != t.access {
		return nil, false
	}
	changed, complete := t.state.ContestedSince(w.contests)
	switch {
	case !complete:
		return nil, false
	case w.listed > 2*len(t.own.beaten)+cohortSize: // most are outdated, and a full search drops those
		return nil, false
	}
	keys = slices.Concat(changed, w.retry, t.pinnedBeaten(), w.takeDue(t.waitIsOver))
	slices.Sort(keys)
	keys = t.recount(slices.Compact(keys), false)
	return keys, !t.shortageEndsWaits(space)
}

// pinnedBeaten returns the keys of the overwritten values that have a pin. The state does not report the changes of pins.
func (t *topic) pinnedBeaten() (keys []string) {
	for p := range t.pins.active.all() {
		if _, tracked := t.own.beaten[p.Entry.Key]; tracked {
			keys = append(keys, p.Entry.Key)
		}
	}
	return keys
}

// shortageEndsWaits reports whether a lack of quota or memory may make values due that have not changed.
func (t *topic) shortageEndsWaits(space Space) bool {
	w := t.own.waiting
	switch {
	case t.nearlyFull(t.cfg.Self, space.Quota):
		return true
	case len(w.cohorts) == 0:
		return false
	case space.MemoryShort, w.size > t.spare():
		return true
	}
	for owner := range w.deleters {
		if t.nearlyFull(owner, space.Quota) {
			return true
		}
	}
	return false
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

// add puts waiters into new cohorts, and reorders the slice.
func (w *waiting) add(waiters []waiter) {
	slices.SortFunc(waiters, func(a, b waiter) int {
		return cmp.Or(a.since.Compare(b.since), cmp.Compare(a.successor.Entry.Written, b.successor.Entry.Written))
	})
	for group := range slices.Chunk(waiters, cohortSize) {
		c := cohort{since: group[0].since, written: math.MaxUint64}
		for _, v := range group {
			c.keys, c.written = append(c.keys, v.key), min(c.written, v.successor.Entry.Written)
			if !v.successor.Live() {
				put(&w.deleters, v.successor.Owner, true)
			}
		}
		w.cohorts = append(w.cohorts, c)
	}
	w.listed += len(waiters)
}

// takeDue removes the cohorts for which isOver is true, and returns their keys.
func (w *waiting) takeDue(isOver func(since time.Time, written uint64) bool) (keys []string) {
	w.cohorts = slices.DeleteFunc(w.cohorts, func(c cohort) bool {
		due := isOver(c.since, c.written)
		if due {
			keys = append(keys, c.keys...)
		}
		return due
	})
	w.listed -= len(keys)
	return keys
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
