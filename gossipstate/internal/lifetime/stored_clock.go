package lifetime

import (
	"math"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file covers a crash between a write of this node, which is stored at once, and the batch that removes another
// owner's entry from the store. For example:
//
//  1. Node B has stored A's tombstone of key k, with clock 5. It hides C's late write of k, with clock 1.
//  2. A drops the tombstone. B shows C's value, but its store still has the tombstone.
//  3. B overwrites k, and crashes. With clock 2, its write would be hidden by the stored tombstone, so it gets clock 6.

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
