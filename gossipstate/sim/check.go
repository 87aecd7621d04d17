// This file checks the invariants.

package sim

import (
	"bytes"
	"crypto/subtle"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// moment is the checker's record of the state that a node holds of one owner.
type moment struct {
	*said // nil if the node holds no copy
	since time.Duration
}

// heldOf returns the record of this topic's copy of n.
func (t *topic) heldOf(n *node) *moment {
	if missing := n.index + 1 - len(t.held); missing > 0 {
		t.held = append(t.held, make([]moment, missing)...)
	}
	return &t.held[n.index]
}

// setHeld records the state of n's copy, which is nil if it was dropped.
func (t *topic) setHeld(n *node, state *said) {
	m := t.heldOf(n)
	if m.said != nil {
		t.sum -= fold(&m.item)
	}
	if m.said = state; state != nil {
		t.sum += fold(&state.item)
	}
}

// fold mixes an item into one number. The simulator forges no items, so this need not be a cryptographic hash.
func fold(it *wire.Item) uint64 {
	x := binary.BigEndian.Uint64(it.Owner[:8])
	for _, y := range [...]uint64{uint64(it.Generation), uint64(it.Version), binary.BigEndian.Uint64(it.Root[:8])} {
		x = (x ^ y) * 0x9e3779b97f4a7c15
		x ^= x >> 29
	}
	return x
}

// digest returns the held digest, with only the fields by which digests are ordered.
func (m *moment) digest() wire.Digest {
	if m.said == nil {
		return wire.Digest{}
	}
	return wire.Digest{Generation: m.item.Generation, Version: m.item.Version, Root: m.item.Root}
}

// compare compares d with the held digest. The result is negative if d is older.
func (m *moment) compare(d *wire.Digest) int {
	held := m.digest()
	return d.Compare(&held)
}

// stamp names a digest of an owner on one topic.
type stamp struct {
	topic      int
	generation wire.Generation
	version    wire.Version
	root       wire.Root // a reverted owner signs its versions again
}

// history records every state that one owner has signed.
type history struct {
	said   map[stamp]*said              // the state at each digest
	model  [topics]map[string]wantEntry // the owner's expected namespace, derived only from its operations
	listed []listing                    // see entriesOf
}

// said is an owner's state at one digest.
type said struct {
	item    wire.Item
	sum     [32]byte // checksum of all entries
	pending *gossipstate.Pending
}

type listing struct {
	pending *gossipstate.Pending
	entries []wire.Entry
}

// maxListed covers an owner's states that are still on their way to the disks.
const maxListed = 8

// entriesOf returns pending.Entries, which the caller must not modify. It caches the latest results, since every holder
// checks the same states.
func (h *history) entriesOf(pending *gossipstate.Pending) []wire.Entry {
	for _, l := range h.listed {
		if l.pending == pending {
			return l.entries
		}
	}
	if len(h.listed) == maxListed {
		h.listed = slices.Delete(h.listed, 0, 1)
	}
	entries := pending.Entries()
	h.listed = append(h.listed, listing{pending, entries})
	return entries
}

type wantEntry struct {
	value   []byte
	deleted bool
}

func newHistory() history {
	h := history{said: map[stamp]*said{}}
	h.forget()
	return h
}

// forget empties the model at a start. The copies that the node then loads or gets back fill it again.
func (h *history) forget() {
	for i := range h.model {
		h.model[i] = map[string]wantEntry{}
	}
}

// record adds a state that is about to be installed to the history.
func (h *history) record(t *topic, pending *gossipstate.Pending) {
	d := pending.Digest()
	records := make([]gossipstate.Record, 0, d.Entries)
	entries := h.entriesOf(pending)
	for i := range entries {
		records = append(records, gossipstate.Record{Owner: d.Owner, Entry: &entries[i]})
	}
	h.said[stamp{t.index, d.Generation, d.Version, d.Root}] = &said{d.Item(), contents(records), pending}
}

// contents returns a checksum of the entries that does not depend on their order.
func contents(records []gossipstate.Record) (sum [32]byte) {
	var buf []byte
	for _, rec := range records {
		buf = wire.AppendEntry(buf[:0], rec.Entry)
		hash := wire.Sum(buf)
		subtle.XORBytes(sum[:], sum[:], hash[:])
	}
	return sum
}

// checkSigned checks a change of the node's own namespace against the operations that made it: the namespace must have
// exactly the expected live keys and values.
func (p *process) checkSigned(t *topic, pending *gossipstate.Pending, mutations []gossipstate.Mutation) {
	model := p.node.said.model[t.index]
	for _, m := range mutations {
		model[m.Key] = wantEntry{value: m.Value, deleted: m.Delete || m.Withdraw}
	}
	live := 0
	for _, want := range model {
		if !want.deleted {
			live++
		}
	}
	d := pending.Digest()
	entries := p.node.said.entriesOf(pending)
	for i := range entries {
		e := &entries[i]
		want, known := model[e.Key]
		if !known || want.deleted != e.Tombstone || !bytes.Equal(want.value, e.Value) && !e.Tombstone {
			p.s.fail("node %d signs %q as %q (tombstone %t), but wrote %q (deleted %t)",
				p.node.index, e.Key, e.Value, e.Tombstone, want.value, want.deleted)
		}
		if !e.Tombstone {
			live--
		}
		if e.Version <= d.Floor && e.Tombstone {
			p.s.fail("node %d signs a tombstone at version %d below its floor %d", p.node.index, e.Version, d.Floor)
		}
	}
	if live != 0 {
		p.s.fail("node %d lost %d of its own keys at version %d", p.node.index, live, d.Version)
	}
	// Each change is the next version, even one of the generation alone. It skips one to carry tombstones past its own floor.
	if before := t.heldOf(p.node).digest(); d.Version != max(before.Version, min(d.Floor, d.Version-1))+1 || d.Generation < before.Generation {
		p.s.fail("node %d signs generation %d version %d after generation %d version %d",
			p.node.index, d.Generation, d.Version, before.Generation, before.Version)
	}
}

// checkApplied checks what an Apply did to the copy of one owner.
func (p *process) checkApplied(t *topic, v *wire.Verified, result *gossipstate.Result, err error) {
	u := v.Update()
	owner := u.Digest.Owner
	before := t.heldOf(p.s.byID[owner])
	now, _, holds := t.State.Digest(owner)
	if n := p.s.byID[owner]; err != nil && !n.mayHaveLost(t.index) && !errors.Is(err, gossipstate.ErrLimit) {
		p.s.fail("node %d: an update of node %d, which never lost its store, does not match: %v", p.node.index, n.index, err)
	}
	if err != nil || result.Outcome != gossipstate.Applied {
		if (before.said != nil) != holds || before.compare(&now) != 0 {
			p.s.fail("node %d: an update of node %d changed its copy although the outcome was %s, %v",
				p.node.index, p.s.byID[owner].index, result.Outcome, err)
		}
		return
	}
	if now != u.Digest {
		p.s.fail("node %d applied one digest of node %d and holds another", p.node.index, p.s.byID[owner].index)
	}
	p.checkCopy(t, owner, &result.Old)
	if owner == p.node.id {
		p.node.said.adopt(t, owner)
	}
}

// mayHaveLost reports whether n may have lost a state that it had signed. On members it signs even if its disk is full.
func (n *node) mayHaveLost(topic int) bool { return n.lost || (topic == members && n.signedUnstored) }

// checkCopy checks that owner's copy after a change is newer than before, and is a state that the owner signed.
func (p *process) checkCopy(t *topic, owner wire.ID, old *wire.Digest) {
	n := p.s.byID[owner]
	d, _, _ := t.State.Digest(owner)
	before := t.heldOf(n)
	if before.said != nil && before.compare(&d) <= 0 {
		p.s.fail("node %d: the copy of node %d went back from generation %d version %d to generation %d version %d",
			p.node.index, n.index, before.item.Generation, before.item.Version, d.Generation, d.Version)
	}
	if before.compare(old) != 0 {
		p.s.fail("node %d: the copy of node %d was replaced, but not the one it held", p.node.index, n.index)
	}
	signed := n.said.said[stamp{t.index, d.Generation, d.Version, d.Root}]
	t.setHeld(n, signed)
	before.since = p.s.clock
	if records := t.State.ListOwned(owner, ""); signed == nil || contents(records) != signed.sum {
		p.s.fail("node %d: the copy of node %d on %s at generation %d version %d is not what its owner signed",
			p.node.index, n.index, topicNames[t.index], d.Generation, d.Version)
	}
}

// checkStored checks that w turns the stored state old, which may be nil, into one that its owner has signed, and returns that.
func (p *process) checkStored(old *said, w *store.Write) *said {
	owner := p.s.byID[w.Owner]
	d, _ := wire.UnmarshalDigest(w.Signed.Digest) // the holder has verified it
	signed := owner.said.said[stamp{topicOf(w.Topic), d.Generation, d.Version, d.Root}]
	if old != nil && signed == old && !w.Reset && len(w.Delete)+len(w.Put) == 0 {
		return signed // only the proof of life has changed
	}
	versions := make(map[string]wire.Version, d.Entries)
	if old != nil && !w.Reset {
		for _, e := range owner.said.entriesOf(old.pending) {
			versions[e.Key] = e.Version
		}
	}
	for _, key := range w.Delete {
		delete(versions, key)
	}
	for _, e := range w.Put {
		versions[e.Key] = e.Version
	}
	differs := func(e wire.Entry) bool { return versions[e.Key] != e.Version }
	if entries := owner.said.entriesOf(signed.pending); len(entries) != len(versions) || slices.ContainsFunc(entries, differs) {
		p.s.fail("node %d stores a copy of node %d on %s that is not what its owner signed", p.node.index, owner.index, w.Topic)
	}
	return signed
}

// adopt resets the model to the node's own copy as loaded from disk or from peers, which may be an old one.
func (h *history) adopt(t *topic, owner wire.ID) {
	model := map[string]wantEntry{}
	for _, rec := range t.State.ListOwned(owner, "") {
		model[rec.Entry.Key] = wantEntry{value: rec.Entry.Value, deleted: rec.Entry.Tombstone}
	}
	h.model[t.index] = model
}

// sawTransition records a change of a member's status, and checks that it is permissible.
func (p *process) sawTransition(tr *liveness.Transition) {
	s, m := p.s, p.s.byID[tr.Owner]
	s.note(uint64(m.index)<<8 | uint64(tr.To))
	if p.node.follows {
		return // a follower receives no beats
	}
	proof, _ := p.Live.Proof(tr.Owner)
	if len(s.seen) < maxSeen {
		s.seen = append(s.seen, sighting{
			At: s.clock, By: p.node.index, Member: m.index, From: tr.From, To: tr.To, Generation: proof.Generation,
		})
	}
	if tr.To == liveness.Dead && s.surelyAlive(p.node, m) {
		s.fail("node %d calls node %d dead (%s), which runs and is connected", p.node.index, m.index, tr.Reason)
	}
}

// surelyAlive reports whether m has been running and connected to by for so long that by must know.
func (s *Sim) surelyAlive(by, m *node) bool {
	if s.cfg.Loss > 0 || s.cfg.Break > 0 || m.proc == nil || !m.proc.Me.Published || m.proc.leaving != nil || m.isFrozen() {
		return false
	}
	settled := s.clock - s.proofTime()
	return by.since <= settled && m.since <= settled && s.parted <= settled && s.path(by, m)
}

// proofTime returns how long a beat may take to reach the farthest node: the time in which the beat budget carries two
// beats of each member, which is less than a background period, plus a margin for a beat and some hops.
func (s *Sim) proofTime() time.Duration {
	period := max(liveness.BackgroundMin, time.Duration(s.members())*30*time.Second/time.Duration(s.cfg.Liveness.BeatBudget))
	return 2*period + 10*(s.cfg.Liveness.BeatInterval+s.cfg.Latency+s.cfg.Jitter)
}
