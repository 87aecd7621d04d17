package lifetime

// This file stores each topic's gossipstate.State.DroppedClock and DroppedOwnedClock, and takes those of peers.
//
// Invariant: the store has the number before it loses the tombstone that has raised it.

import (
	"encoding/binary"
	"errors"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// TakeDroppedClocks reports the dropped clocks of a peer. They count only if the peer could raise them by a delete too.
func (e *Engine) TakeDroppedClocks(name string, peer wire.ID, shared, owned wire.Clock) {
	if t := e.topics[name]; t.isWriter(peer) {
		t.state.RaiseDroppedClock(shared)
		t.state.RaiseDroppedOwnedClock(owned)
	}
}

// Storing reports a change of this node, before it is stored.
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
