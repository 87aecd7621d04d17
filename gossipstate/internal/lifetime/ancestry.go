package lifetime

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file keeps the evidence that a copy continues an earlier one, where its lineage cannot show that. For example:
//
//  1. Node A writes key k, and only B copies it. B is switched off.
//  2. A restarts so often that its lineage has no room for the generation that wrote k. Its state lacks k.
//  3. B returns. Either A has deleted k, or A's disk was restored before the restarts.
//  4. In the first case A, and each node that has followed A, has made a mark when that generation left the lineage.
//
// Invariant: a key that is missing from a copy counts as deleted only with such evidence. Otherwise it stays.

// maxOmitted is how many generations of one owner have such a mark. The oldest stay, because an absent node needs those. Guess.
const maxOmitted = 256

// isOmitted reports whether m stands for a generation that has left the lineage of a held copy, and not for a dropped copy.
func (m mark) isOmitted() bool { return m.Newest == 0 && m.Version > 0 }

// omittedOf returns those of marks that stand for omitted generations, with the given description of their owner's copy. A reverted
// owner has used their versions twice, so they cover only the writes that this copy can have had.
func omittedOf(marks []mark, floor wire.Version, newest uint64, keys keyFilter) (omitted []mark) {
	for _, m := range marks {
		if m.isOmitted() {
			m.Floor, m.Newest, m.Keys = floor, newest, keys
			omitted = append(omitted, m)
		}
	}
	return omitted
}

// hasDropped reports whether there is a mark for a dropped copy of owner.
func (r *receipts) hasDropped(owner wire.ID) bool {
	return slices.ContainsFunc(r.marks[owner], func(m mark) bool { return !m.isOmitted() })
}

// noteOmitted makes marks for the generations that old lists, and that the copy which has replaced it omits.
func (t *topic) noteOmitted(old *wire.Digest) {
	d, _, _ := t.state.Digest(old.Owner)
	if d.Lineage == old.Lineage || !gossipstate.Includes(&d, old.Generation, old.Version) {
		return
	}
	r, settled := &t.receipts, origin.HistoryOf(&d).Settled
	r.remove(d.Owner, func(m mark) bool { return m.isOmitted() && m.Generation <= settled })
	for _, a := range origin.HistoryOf(old).Ancestors {
		if gossipstate.Omits(&d, a.Generation, a.Version) && len(r.marks[d.Owner]) < maxOmitted {
			r.add(mark{Owner: d.Owner, Generation: a.Generation, Version: a.Version, Keys: allKeys})
		}
	}
	r.trim()
}

// mayBeLostWithDisk reports whether the owner of p's source may never have had p on its present disk.
func (t *topic) mayBeLostWithDisk(p pin, theirs *peerView) bool {
	s := p.source
	d, _, held := t.state.Digest(s.Owner)
	if !held || !p.Live() || !gossipstate.Omits(&d, s.Generation, s.Version) {
		return false
	}
	return t.covered(&p.sourced) == noEvidence && coveredBy(theirs.marks[s.Owner], &p.sourced) == noEvidence
}

// isInDoubt reports whether the value w counts as received only because the floor of its owner's dropped copy had passed it.
// The owner has then either deleted w and lost that delete, or written w after a revert, at a version that it had used before.
func (t *topic) isInDoubt(w *sourced) (inDoubt bool) {
	if !w.Live() || w.source.Owner != w.Owner {
		return false
	}
	for _, m := range t.receipts.marks[w.Owner] {
		switch {
		case !m.covers(w):
		case m.mayHaveEntry(w.Record), m.mayBeLegacy():
			return false
		default:
			inDoubt = true
		}
	}
	return inDoubt
}

// mayFollowRevert reports whether r is a value that this node may have written after a revert.
func (t *topic) mayFollowRevert(r gossipstate.Record) bool {
	d, _, _ := t.state.Digest(r.Owner)
	return r.Live() && origin.HistoryOf(&d).SourceOf(r.Entry).Version > wire.Version(t.settledVersion.value)
}

// signedAgain returns the mutation that gives the value r a new source, and leaves its rank unchanged.
func signedAgain(r gossipstate.Record) gossipstate.Mutation {
	e := r.Entry
	return gossipstate.Mutation{
		Key: e.Key, Value: e.Value, ContentType: e.ContentType, Clock: e.Clock,
		Written: e.Written, Expires: e.Expires, Ext: writeOf(r).WithoutSource(),
	}
}

// settledVersion follows the latest version of this node that is settled.
type settledVersion struct {
	storedMaximum
	next   wire.Version // this node had it at nextAt
	nextAt time.Time
}

// updateSettledVersion follows a new horizon.
func (t *topic) updateSettledVersion() {
	s := &t.settledVersion
	if s.next != 0 && !t.isSettled(s.nextAt) {
		return
	}
	if t.horizon.others {
		s.raise(uint64(s.next))
	}
	own, _ := t.state.Item(t.cfg.Self)
	s.next, s.nextAt = own.Version, t.now
}

// Ancestry returns the fields of a gossipstate.Lost that describe this node's own history on a topic.
func (e *Engine) Ancestry(name string) gossipstate.Lost {
	t := e.topics[name]
	lost := gossipstate.Lost{Settled: wire.Version(t.settledVersion.value)}
	for _, m := range t.receipts.marks[e.cfg.Self] {
		if m.isOmitted() {
			put(&lost.Omitted, m.Generation, m.Version)
		}
	}
	return lost
}
