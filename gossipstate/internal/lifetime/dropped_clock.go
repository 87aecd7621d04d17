package lifetime

// This file stores each topic's gossipstate.State.DroppedClock, and takes that of peers.
//
// Invariant: the store has the number before it loses the tombstone that has raised it.

import (
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// TakeDroppedClock reports the dropped clock of a peer. It counts only if the peer could raise it by a delete too.
func (e *Engine) TakeDroppedClock(name string, peer wire.ID, clock wire.Clock) {
	if t := e.topics[name]; t.isWriter(peer) {
		t.state.RaiseDroppedClock(clock)
	}
}

// Storing reports a change of this node, before it is stored.
func (e *Engine) Storing(name string, p *gossipstate.Pending) {
	t := e.topics[name]
	t.droppedClock.raise(uint64(p.DroppedClock()))
	if t.droppedClock.changed && len(p.Removed()) > 0 {
		e.mustSave = true
	}
}
