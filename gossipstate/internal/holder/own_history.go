// This file records which states this process has signed, and which of them its peers have held. A version alone does not name a
// state, because a reverted process signs its versions again.

package holder

import (
	"cmp"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// maxOwnHistory is how many of its latest states a node recognizes on each topic. Guess: a second of commits on a fast disk.
const maxOwnHistory = 2048

// ownHistory is what this process has signed on one topic.
type ownHistory struct {
	generations []wire.Generation
	latest      []signedState // by rising version
	heldBy      map[wire.ID]holding
	merged      map[wire.Generation]wire.Version // the last version that a merged lost state has included
}

// holding is the latest version of this node that one process of a member was seen to hold.
type holding struct {
	process wire.Generation // of that member
	version wire.Version
}

func newOwnHistory() ownHistory {
	return ownHistory{heldBy: map[wire.ID]holding{}, merged: map[wire.Generation]wire.Version{}}
}

type signedState struct {
	version wire.Version
	root    uint64 // its first 8 bytes
}

func stateOf(item wire.Item) signedState { return signedState{item.Version, item.ShortRoot()} }

func (h *ownHistory) add(item wire.Item) {
	if !slices.Contains(h.generations, item.Generation) {
		h.generations = append(h.generations, item.Generation)
	}
	if len(h.latest) == maxOwnHistory {
		h.latest = h.latest[1:]
	}
	h.latest = append(h.latest, stateOf(item))
}

// disowns reports whether s is known not to be one of the states that this process has signed.
func (h *ownHistory) disowns(s signedState) bool {
	if len(h.latest) == 0 || s.version < h.latest[0].version {
		return false
	}
	i, found := slices.BinarySearchFunc(h.latest, s.version, func(s signedState, v wire.Version) int {
		return cmp.Compare(s.version, v)
	})
	return !found || h.latest[i] != s
}

// noteMerged records that this process has merged the lost state under d.
func (h *ownHistory) noteMerged(d *wire.Digest) {
	for _, a := range origin.HistoryOf(d).Ancestors {
		h.merged[a.Generation] = max(h.merged[a.Generation], a.Version)
	}
}

// Disowns reports whether item is a copy of this node that is known to be from another history than its own state.
func (tt *Topic) Disowns(item wire.Item) bool {
	return item.Owner == tt.Self && tt.own.disowns(stateOf(item))
}

// floorHidesFork reports whether the given state of this node was lost in a revert, although no entry may show that any more:
//
//  1. Node A is saved at version 7. It writes k at version 8, and B copies that.
//  2. A is reverted. It writes and deletes other keys, and its floor rises to 9.
//  3. B would now take k for deleted. But A has signed another root at version 8, so it first merges B's copy.
func (tt *Topic) floorHidesFork(generation wire.Generation, s signedState) bool {
	own, _, _ := tt.State.Digest(tt.Self)
	switch {
	case tt.Name == wire.Members, s.root == 0, s.version >= own.Floor:
		return false
	case !slices.Contains(tt.own.generations, generation), s.version <= tt.own.merged[generation]:
		return false
	}
	return tt.own.disowns(s)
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

// addRoot completes the want for owner, if there is one, with the root of the item that it stands for.
func addRoot(wants []wire.Want, items []wire.Item, owner wire.ID) {
	w := slices.IndexFunc(wants, func(w wire.Want) bool { return w.Owner == owner })
	i := slices.IndexFunc(items, func(item wire.Item) bool { return item.Owner == owner })
	if w >= 0 && i >= 0 {
		wants[w].Root = items[i].ShortRoot()
	}
}
