package lifetime

import (
	"encoding/binary"
	"errors"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file stores each topic's gossipstate.State.DroppedClock and DroppedOwnedClock, and merges those of peers. For
// example:
//
//  1. Node A deletes key k with a tombstone at clock 7.
//  2. A drops the tombstone. It first stores 7 as the topic's dropped clock.
//  3. B syncs with A, and raises its own dropped clock to 7.
//  4. A or B creates k again, perhaps after a restart. The write gets clock 8, so no old write of k can beat it.
//
// Invariant: the store has the number before it loses the tombstone that has raised it.

// TakeDroppedClocks merges the dropped clocks of a peer. They count only if the peer may write, and so could also raise
// them by a delete.
func (e *Engine) TakeDroppedClocks(name string, peer wire.ID, shared, owned wire.Clock) {
	if t := e.topics[name]; t.isWriter(peer) {
		t.state.RaiseDroppedClock(shared)
		t.state.RaiseDroppedOwnedClock(owned)
	}
}

// Storing records the dropped clocks of a change by this node, before the change is stored.
func (e *Engine) Storing(name string, p *gossipstate.Pending) {
	t := e.topics[name]
	t.droppedClock.raise(uint64(p.DroppedClock()))
	t.droppedOwnedClock.raise(uint64(p.DroppedOwnedClock()))
	if changed := t.droppedClock.changed || t.droppedOwnedClock.changed; changed && len(p.Removed()) > 0 {
		e.mustSave = true
	}
}

func (t *topic) loadDroppedClocks(read func(record string) ([]byte, error)) error {
	shared, errShared := read(clockRecord + t.name)
	owned, errOwned := read(ownedClockRecord + t.name)
	t.droppedClock.value, _ = binary.Uvarint(shared)
	t.droppedOwnedClock.value, _ = binary.Uvarint(owned)
	t.state.RaiseDroppedClock(wire.Clock(t.droppedClock.value))
	t.state.RaiseDroppedOwnedClock(wire.Clock(t.droppedOwnedClock.value))
	return errors.Join(errShared, errOwned)
}
