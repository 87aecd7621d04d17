package lifetime

// This file covers a crash between a write of this node, which is stored at once, and the batch that stores the other owners'
// changes on which that write was based.

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/disk"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// yieldedClock is the clock of an entry that has left the merged view, and that the store may still have.
type yieldedClock struct {
	clock wire.Clock
	at    time.Time
}

// noteYielded remembers the clock of shown if no entry with that clock takes its place.
func (t *topic) noteYielded(shown, winner gossipstate.Record) {
	switch e := shown.Entry; {
	case t.cfg.Follower, shown.Owner == t.cfg.Self:
	case winner.Entry != nil && winner.Entry.Clock >= e.Clock:
	case len(t.own.dropped) < maxTombstones:
		put(&t.own.dropped, e.Key, yieldedClock{max(e.Clock, t.own.dropped[e.Key].clock), t.now})
	}
}

// StoredClock returns the clock that a write of key must exceed, so that nothing in the store hides it after a crash, and
// no value that this node has given up undecided.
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

// noteLastWrites follows a start. The store may lack what the last writes of this node have replaced, and so the evidence that
// it was received. Those writes become that evidence, which outlasts their tombstones.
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

// precedesLastWrite reports whether one of those writes is newer than id, and beats it. One from after now had a wrong
// clock, and does not count.
func (r *receipts) precedesLastWrite(id writeID, now uint64) bool {
	i, _ := slices.BinarySearchFunc(r.lastWrites, writeID{Key: id.Key, Clock: id.Clock + 1}, writeID.compare)
	for ; i < len(r.lastWrites) && r.lastWrites[i].Key == id.Key; i++ {
		if at := r.lastWrites[i].Time; id.Time <= at && at <= now {
			return true
		}
	}
	return false
}
