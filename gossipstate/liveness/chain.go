// This file holds the hash chains behind beats: generating a node's own chain and verifying those of others.

package liveness

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Domain separation strings for the hashes of beat chains and for the seeds of their strands.
const (
	chainDomain  = "p2pnode/beat/1"
	strandDomain = "p2pnode/strand/1"
)

// step is the input buffer for hashing along one chain: preimage (16) | tag (32) | i (4, big-endian). With this layout
// a step costs one SHA-256 block and no allocation.
type step [16 + sha256.Size + 4]byte

func newStep(owner wire.ID, generation wire.Generation) step {
	var in [len(chainDomain) + len(wire.ID{}) + 8]byte
	n := copy(in[:], chainDomain)
	n += copy(in[n:], owner[:])
	binary.BigEndian.PutUint64(in[n:], uint64(generation))
	tag := sha256.Sum256(in[:])
	var s step
	copy(s[16:], tag[:])
	return s
}

// walk returns x(to), given x(from) with from <= to. It takes s by value: the copy is its scratch space.
func (s step) walk(x [16]byte, from, to uint32) [16]byte {
	for i := from; i < to; i++ {
		copy(s[:16], x[:])
		binary.BigEndian.PutUint32(s[16+sha256.Size:], i)
		sum := wire.Sum(s[:])
		copy(x[:], sum[:16])
	}
	return x
}

// keepEvery is the distance between the preimages that a Chain stores. It divides wire.MaxStrand, so every other
// preimage can be derived from a stored one of the same strand.
const keepEvery = 16

// Chain is the secret hash chain from which an owner takes its beats. It is immutable and safe for concurrent use.
type Chain struct {
	step    step
	length  uint32
	anchor  wire.Anchor
	strands wire.Anchors
	kept    [][16]byte // preimages of the beats keepEvery, 2*keepEvery, ... and of the last beat
}

// NewChain computes a chain of length beats (1..wire.MaxBeats) for one owner and generation. The longest chain takes 64
// KiB and about 7 ms. The result is deterministic.
//
// Anyone who knows seed can forge the owner's beats, so it must be 16 random bytes that are used for one chain only and
// never stored. NewChain panics if length is out of range, because the length is a local setting and not peer input.
func NewChain(owner wire.ID, generation wire.Generation, seed [16]byte, length uint32) *Chain {
	if length == 0 || length > wire.MaxBeats {
		panic(fmt.Sprintf("liveness: chain of %d beats: want 1..%d", length, wire.MaxBeats))
	}
	c := &Chain{step: newStep(owner, generation), length: length, kept: make([][16]byte, (length-1)/keepEvery+1)}
	c.anchor = c.makeStrand(0, seed)
	for strand := uint32(1); strand <= strandOf(length); strand++ {
		anchor := c.makeStrand(strand, seed)
		c.strands += wire.Anchors(anchor[:])
	}
	return c
}

// makeStrand computes one strand from its last beat back to its anchor, and returns the anchor. The seed is the last
// beat of the whole chain. Every other strand ends with a hash of the seed, which reveals nothing about later strands.
func (c *Chain) makeStrand(strand uint32, seed [16]byte) wire.Anchor {
	x, k := seed, min((strand+1)*wire.MaxStrand, c.length)
	if k < c.length {
		sum := sha256.Sum256(binary.BigEndian.AppendUint32(append([]byte(strandDomain), seed[:]...), strand))
		x = [16]byte(sum[:])
	}
	for k > strand*wire.MaxStrand {
		slot := (k - 1) / keepEvery
		c.kept[slot] = x
		x, k = c.step.walk(x, c.length-k, c.length-slot*keepEvery), slot*keepEvery
	}
	return x
}

// strandOf returns the strand, counted from 0, that contains beat k (k >= 1).
func strandOf(k uint32) uint32 { return (k - 1) / wire.MaxStrand }

// Anchor returns the public end of the first strand. The owner signs it as Digest.BeatAnchor in the topic "members".
func (c *Chain) Anchor() wire.Anchor { return c.anchor }

// Strands returns the public ends of the other strands, for Digest.BeatStrands.
func (c *Chain) Strands() wire.Anchors { return c.strands }

// Length returns the number of beats in the chain, for Digest.BeatLength.
func (c *Chain) Length() uint32 { return c.length }

// Left returns the number of beats after beat k, or 0 at or past the end. The owner signs a digest with the anchor of a
// new chain when ReanchorLeft or fewer are left.
func (c *Chain) Left(k uint32) uint32 { return c.length - min(k, c.length) }

// Beat returns the k-th beat, for k in 1..Length, at a cost of up to 15 hashes. Reveal beats in ascending order, once
// each and only when they are due, because beat k yields every earlier beat of its strand. Beat panics if k is out of
// range, which means that the caller failed to renew the chain at ReanchorLeft.
func (c *Chain) Beat(k uint32) wire.Beat {
	if k == 0 || k > c.length {
		panic(fmt.Sprintf("liveness: beat %d of a chain of %d", k, c.length))
	}
	slot := (k - 1) / keepEvery
	held := min((slot+1)*keepEvery, c.length)
	return wire.Beat{Anchor: c.anchor.Name(), Index: k, Preimage: c.step.walk(c.kept[slot], c.length-held, c.length-k)}
}

// verifier checks the beats of one chain: against the newest known beat within the same strand, and otherwise against
// the strand's anchor. The zero verifier belongs to an owner that sends no beats, and accepts none.
type verifier struct {
	step     step
	length   uint32
	index    uint32   // index of the newest known beat, or 0
	preimage [16]byte // preimage of that beat
	anchor   wire.Anchor
	strands  wire.Anchors
}

// newVerifier returns the verifier for d, which must have passed checkBeatSchedule.
func newVerifier(d *wire.Digest) verifier {
	if d.BeatAnchor == (wire.Anchor{}) {
		return verifier{}
	}
	return verifier{step: newStep(d.Owner, d.Generation), length: d.BeatLength, anchor: d.BeatAnchor, strands: d.BeatStrands}
}

// base returns the index of the value that beat k (k >= 1) is checked against. That is the newest known beat if it is
// in the same strand, and otherwise the strand's anchor, which precedes the strand's first beat.
func (v *verifier) base(k uint32) (index uint32, anchored bool) {
	if v.index > 0 && strandOf(v.index) == strandOf(k) {
		return v.index, false
	}
	return strandOf(k) * wire.MaxStrand, true
}

// distance returns the number of hashes that proves needs for beat k (k >= 1), at most wire.MaxStrand.
func (v *verifier) distance(k uint32) uint32 {
	base, _ := v.base(k)
	return max(k, base) - min(k, base)
}

// proves reports whether b is a beat of this chain, whether newer or older than the newest known one. It does not
// modify v.
func (v *verifier) proves(b wire.Beat) bool {
	if b.Index == 0 || b.Index > v.length {
		return false
	}
	known := v.preimage
	base, anchored := v.base(b.Index)
	if anchored {
		known = v.anchorOf(strandOf(b.Index))
	}
	if b.Index < base {
		return v.step.walk(known, v.length-base, v.length-b.Index) == b.Preimage
	}
	return v.step.walk(b.Preimage, v.length-b.Index, v.length-base) == known
}

func (v *verifier) anchorOf(strand uint32) wire.Anchor {
	if strand == 0 {
		return v.anchor
	}
	return v.strands.At(int(strand - 1))
}

// advance records b, which proves has accepted, as the newest known beat.
func (v *verifier) advance(b wire.Beat) { v.index, v.preimage = b.Index, b.Preimage }

// Proves reports whether b is a beat of the chain that d announces. It costs up to wire.MaxStrand hashes (0.4 ms), so
// the caller must limit how often a peer can trigger it.
func Proves(d *wire.Digest, b wire.Beat) bool {
	if b.Anchor != d.BeatAnchor.Name() || d.CheckChain() != nil {
		return false
	}
	v := newVerifier(d)
	return v.proves(b)
}

// Told processes a polled beat: a beat of owner that the peer from returned on request, and claims to have received at
// heard. It is for nodes that have no neighbours to relay beats to them. The beat counts if it is genuine and newer
// than the newest known one. Verification costs up to wire.MaxStrand hashes and is not charged to a budget, so the
// caller must limit the rate.
func (t *Table) Told(from, owner wire.ID, b wire.Beat, heard, now time.Time) []Transition {
	now = t.observe(now)
	m := t.members[owner]
	if m == nil || b.Index <= m.verifier.index || !m.verifier.proves(b) {
		return nil
	}
	if heard.Before(m.heard) {
		heard = m.heard
	}
	all := t.acceptBeat(m, from, b, now)
	m.heard = heard
	return all
}

// NewestBeat returns the newest known beat under the owner's current digest. ok is false if there is none.
func (t *Table) NewestBeat(owner wire.ID) (b wire.Beat, ok bool) {
	m := t.members[owner]
	if m == nil || m.verifier.index == 0 {
		return wire.Beat{}, false
	}
	return wire.Beat{Anchor: m.digest.BeatAnchor.Name(), Index: m.verifier.index, Preimage: m.verifier.preimage}, true
}
