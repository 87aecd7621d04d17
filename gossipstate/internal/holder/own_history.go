// This file records which states this process has signed, and which of them its peers have held. A version alone does not name a
// state, because a reverted process signs its versions again.

package holder

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// maxOwnHistory is how many of its latest states a node recognizes on each topic. Guess: a second of commits on a fast disk.
const maxOwnHistory = 2048

// ownHistory is what this process has signed on one topic.
type ownHistory struct {
	generations []wire.Generation
	latest      []signedState // by rising version
	heldBy      map[wire.ID]holding
}

// holding is the latest version of this node that one process of a member was seen to hold.
type holding struct {
	process wire.Generation // of that member
	version wire.Version
}

func newOwnHistory() ownHistory { return ownHistory{heldBy: map[wire.ID]holding{}} }

type signedState struct {
	version wire.Version
	root    uint64 // its first 8 bytes
}

func stateOf(item wire.Item) signedState {
	return signedState{item.Version, binary.BigEndian.Uint64(item.Root[:])}
}

func (h *ownHistory) add(item wire.Item) {
	if !slices.Contains(h.generations, item.Generation) {
		h.generations = append(h.generations, item.Generation)
	}
	if len(h.latest) == maxOwnHistory {
		h.latest = h.latest[1:]
	}
	h.latest = append(h.latest, stateOf(item))
}

// Disowns reports whether item is a copy of this node that is known to be from another history than its own state.
func (tt *Topic) Disowns(item wire.Item) bool {
	signed := tt.own.latest
	if item.Owner != tt.Self || len(signed) == 0 || item.Version < signed[0].version {
		return false
	}
	i, found := slices.BinarySearchFunc(signed, item.Version, func(s signedState, v wire.Version) int {
		return cmp.Compare(s.version, v)
	})
	return !found || signed[i] != stateOf(item)
}

// noteAgrees records that peer has the same fingerprint of a topic as this node, and so holds its present state.
func (h *Holder) noteAgrees(peer wire.ID, topic string) {
	h.Memory.NoteAgrees(topic, peer)
	tt := h.topics[topic]
	if own, held := tt.State.Item(h.Self); held {
		running, _ := h.Members().State.Item(peer)
		tt.own.heldBy[peer] = holding{running.Generation, own.Version}
	}
}

// versionHeldBy returns the latest version of this node on tt that peer has held since its start, or 0. A crash can have cost
// it an earlier copy, and it may then have taken one of another branch.
func (h *Holder) versionHeldBy(tt *Topic, peer wire.ID) wire.Version {
	if running, _ := h.Members().State.Item(peer); running.Generation != tt.own.heldBy[peer].process {
		return 0
	}
	return tt.own.heldBy[peer].version
}
