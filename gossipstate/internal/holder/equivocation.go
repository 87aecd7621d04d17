// This file keeps the proofs that an owner has signed two different states under one version.

package holder

import (
	"bytes"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// noteEquivocation keeps and logs the first proof against owner on a topic.
func (h *Holder) noteEquivocation(tt *Topic, owner gossipstate.ID, e *gossipstate.Equivocation) {
	if e == nil {
		return
	}
	isNew, evicted := tt.Evidence.Add(owner, *e)
	if !isNew {
		return
	}
	h.count(countEquivocation, "proved")
	h.driver.Log(Error, "a member has signed two different states under one version; it was reverted, or its key was copied",
		"peer", h.env.Name(owner), "name", h.NameOf(owner), "topic", tt.Name)
	h.Disk.Note(store.Note{Owner: owner, Topic: tt.Name, Proof: &store.Proof{e.Loser, e.Winner}})
	if evicted != (gossipstate.ID{}) {
		h.count(countEquivocation, "evicted")
		h.Disk.Note(store.Note{Owner: evicted, Topic: tt.Name, Drop: true})
	}
}

// Flagged reports whether there is a proof against owner on any topic. Its updates are then fetched only by periodic syncs.
func (v *View) Flagged(owner gossipstate.ID) bool {
	for _, tt := range v.all {
		if tt.Evidence.Has(owner) {
			return true
		}
	}
	return false
}

// expireEvidence drops the proofs that no longer matter.
func (h *Holder) expireEvidence() {
	for _, tt := range h.all {
		for _, owner := range tt.Evidence.Owners() {
			if isKnown := h.IsMember(owner) || h.Life.Remembers(owner); isKnown && !tt.hasLeftFork(owner) {
				continue
			}
			tt.Evidence.Remove(owner)
			h.Disk.Note(store.Note{Owner: owner, Topic: tt.Name, Drop: true})
		}
	}
}

// hasLeftFork reports whether owner has taken a later generation than that of the proof against it, as it does after a revert.
func (tt *Topic) hasLeftFork(owner gossipstate.ID) bool {
	proof, _ := tt.Evidence.Get(owner)
	forked, _ := wire.UnmarshalDigest(proof.Winner.Digest) // it has been verified
	held, _ := tt.State.Item(owner)
	return held.Generation > forked.Generation
}

// compactEvidence copies the proofs. Those of a flood arrive one by one, and each would keep otherwise empty pages of memory in use.
func (tt *Topic) compactEvidence() {
	clone := func(s wire.SignedDigest) wire.SignedDigest {
		return wire.SignedDigest{Digest: bytes.Clone(s.Digest), Signature: bytes.Clone(s.Signature)}
	}
	var copies gossipstate.Evidence
	for _, owner := range tt.Evidence.Owners() {
		e, _ := tt.Evidence.Get(owner)
		copies.Add(owner, gossipstate.Equivocation{Loser: clone(e.Loser), Winner: clone(e.Winner)})
	}
	tt.Evidence = copies
}

// restoreEvidence verifies a stored proof and keeps it.
func (tt *Topic) restoreEvidence(n *store.Note) error {
	e := gossipstate.Equivocation{Loser: n.Proof[0], Winner: n.Proof[1]}
	loser, _, err := e.Verify(tt.Domain)
	if err != nil {
		return err
	}
	if loser.Owner != n.Owner {
		return gossipstate.ErrNoEquivocation
	}
	tt.Evidence.Add(n.Owner, e)
	return nil
}
