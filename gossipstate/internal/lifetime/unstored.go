package lifetime

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/disk"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file covers a crash between a write of this node, which is stored at once, and the batch that stores the other
// owners' changes on which that write was based. For example:
//
//  1. Node A writes key k. B receives the value, but has not stored it yet.
//  2. B deletes k, stores the tombstone, and crashes. Its store has no evidence that it received A's value.
//  3. B restarts, and records its last writes before the crash (noteLastWrites).
//  4. B drops the tombstone, and A's value arrives again. A recorded write beats it, so it counts as received, and B
//     refuses it.
//
// The store may also still have an entry that has left the merged view. A new write of its key gets a higher clock, so
// that the entry cannot hide the write after a crash (StoredClock).

// yieldedClock is the clock of an entry that has left the merged view, and that the store may still have.
type yieldedClock struct {
	clock wire.Clock
	at    time.Time
}

// noteYielded remembers the clock of shown, unless an entry with at least that clock takes its place.
func (t *topic) noteYielded(shown, winner gossipstate.Record) {
	switch e := shown.Entry; {
	case t.cfg.Follower, shown.Owner == t.cfg.Self:
	case winner.Entry != nil && winner.Entry.Clock >= e.Clock:
	case len(t.own.dropped) < maxTombstones:
		put(&t.own.dropped, e.Key, yieldedClock{max(e.Clock, t.own.dropped[e.Key].clock), t.now})
	}
}

// StoredClock returns the clock that a write of key must exceed, so that it cannot be hidden by an entry in the store
// after a crash, or by an undecided value that returns.
func (t *topic) StoredClock(key string) wire.Clock {
	clock := t.own.dropped[key].clock
	if p, stored := t.pins.ended.lookup(key); stored {
		clock = max(clock, p.Entry.Clock)
	}
	for _, id := range t.receipts.undecidedOf(key) {
		if id.Clock < math.MaxInt64 { // a peer's report must not exhaust the clock
			clock = max(clock, wire.Clock(id.Clock))
		}
	}
	return clock
}

// noteLastWrites records, after a start, the last writes of this node. The store may lack the values that they
// replaced, and with them the evidence that those were received. The recorded writes serve as that evidence, even after
// their tombstones are dropped.
func (t *topic) noteLastWrites() {
	var own []gossipstate.Record
	var newest uint64
	for _, r := range t.sharedEntries(t.cfg.Self) {
		newest = max(newest, r.Entry.Written)
		if r.Entry.Clock > 1 && !r.Withdrawn() && !writeOf(r).Copy {
			own = append(own, r)
		}
	}
	receipts := &t.receipts
	for _, r := range own {
		if newest-r.Entry.Written <= uint64(2*disk.RestLimit.Milliseconds()) {
			receipts.lastWrites, receipts.changed = append(receipts.lastWrites, idOf(r)), true
		}
	}
	all := receipts.lastWrites
	slices.SortFunc(all, func(a, b writeID) int { return cmp.Or(cmp.Compare(b.Time, a.Time), a.compare(b)) })
	all = slices.Compact(all)
	receipts.lastWrites = slices.SortedFunc(slices.Values(all[:min(len(all), maxExceptions)]), writeID.compare)
}

// precedesLastWrite reports whether one of lastWrites is newer than id, and beats it. A write with a time after now
// came from a wrong clock, and does not count.
func (r *receipts) precedesLastWrite(id writeID, now uint64) bool {
	i, _ := slices.BinarySearchFunc(r.lastWrites, writeID{Key: id.Key, Clock: id.Clock + 1}, writeID.compare)
	for ; i < len(r.lastWrites) && r.lastWrites[i].Key == id.Key; i++ {
		if at := r.lastWrites[i].Time; id.Time <= at && at <= now {
			return true
		}
	}
	return false
}
