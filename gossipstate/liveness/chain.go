package liveness

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// These separate the hashes of beat chains, and those that make the seeds of their strands, from every other hash of the project.
const (
	chainDomain  = "p2pnode/beat/1"
	strandDomain = "p2pnode/strand/1"
)

// step hashes its way along one chain. Its bytes are the input of the next hash, so that a step costs one SHA-256
// block and no allocation: preimage (16) | tag (32) | i (4, big-endian).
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

// keepEvery is of how many beats a Chain holds one. It divides wire.MaxStrand, so the others follow from one of their own strand.
const keepEvery = 16

// Chain is the secret side of an owner's beats. It is fixed once made, so it may be read concurrently.
type Chain struct {
	step    step
	length  uint32
	anchor  wire.Anchor
	strands wire.Anchors
	kept    [][16]byte // the preimages of the beats keepEvery, 2 keepEvery ..., and of the last
}

// NewChain computes the chain of length beats (1..wire.MaxBeats) that belongs to one owner and generation: 64 KiB and
// about 7 ms for the longest. The same arguments give the same chain. Who knows seed can beat for the
// owner: it is 16 random bytes, used for one chain only and never stored. A length out of range panics: it is a
// setting of this node, not something a peer sent.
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

// makeStrand computes one strand, from its last beat to its anchor, which it returns. The seed is the very last beat of the chain:
// every other strand ends with a hash of it, which gives nothing away of those that follow.
func (c *Chain) makeStrand(strand uint32, seed [16]byte) wire.Anchor {
	x, k := seed, min((strand+1)*wire.MaxStrand, c.length)
	if k < c.length {
		sum := sha256.Sum256(binary.BigEndian.AppendUint32(append([]byte(strandDomain), seed[:]...), strand))
		x = [16]byte(sum[:])
	}
	for k > strand*wire.MaxStrand {
		place := (k - 1) / keepEvery
		c.kept[place] = x
		x, k = c.step.walk(x, c.length-k, c.length-place*keepEvery), place*keepEvery
	}
	return x
}

// strandOf is the strand that beat k, 1 or more, belongs to; the first is 0.
func strandOf(k uint32) uint32 { return (k - 1) / wire.MaxStrand }

// Anchor is the public end of the first strand, for the owner's signed digest on the topic "members": Digest.BeatAnchor.
func (c *Chain) Anchor() wire.Anchor { return c.anchor }

// Strands are the public ends of the other strands: Digest.BeatStrands.
func (c *Chain) Strands() wire.Anchors { return c.strands }

// Length is the number of beats in the chain: Digest.BeatLength.
func (c *Chain) Length() uint32 { return c.length }

// Left is how many beats follow beat k, 0 at or past the end. The owner signs a digest with the anchor of a new chain
// when ReanchorLeft or fewer are left.
func (c *Chain) Left(k uint32) uint32 { return c.length - min(k, c.length) }

// Beat is the k-th proof of life, k in 1..Length; it takes up to 15 hashes. Beats are revealed in ascending order, each once, each
// when its time has come: whoever holds beat k can compute every smaller one of its strand. A k out of range panics: the caller ran
// past ReanchorLeft.
func (c *Chain) Beat(k uint32) wire.Beat {
	if k == 0 || k > c.length {
		panic(fmt.Sprintf("liveness: beat %d of a chain of %d", k, c.length))
	}
	place := (k - 1) / keepEvery
	held := min((place+1)*keepEvery, c.length)
	return wire.Beat{Anchor: c.anchor.Name(), Index: k, Preimage: c.step.walk(c.kept[place], c.length-held, c.length-k)}
}

// verifier checks the beats of one chain against the newest one known, and those of another strand against its anchor.
// The zero verifier belongs to an owner that does not beat: nothing proves it alive.
type verifier struct {
	step     step
	length   uint32
	index    uint32   // of the newest beat known; 0: none
	preimage [16]byte // of that beat
	anchor   wire.Anchor
	strands  wire.Anchors
}

// newVerifier is that of d, which has passed checkClockwork.
func newVerifier(d *wire.Digest) verifier {
	if d.BeatAnchor == (wire.Anchor{}) {
		return verifier{}
	}
	return verifier{step: newStep(d.Owner, d.Generation), length: d.BeatLength, anchor: d.BeatAnchor, strands: d.BeatStrands}
}

// base is the index of what beat k, 1 or more, is checked against: the newest beat known if that is of the same strand, else the
// strand's anchor, which stands before its first beat.
func (v *verifier) base(k uint32) (index uint32, anchored bool) {
	if v.index > 0 && strandOf(v.index) == strandOf(k) {
		return v.index, false
	}
	return strandOf(k) * wire.MaxStrand, true
}

// distance is the number of hashes that proves will take for beat k, 1 or more: at most wire.MaxStrand.
func (v *verifier) distance(k uint32) uint32 {
	base, _ := v.base(k)
	return max(k, base) - min(k, base)
}

// proves reports whether b is a beat of this chain, newer or older than the newest known. It changes nothing.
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

// advance makes b, which proves has accepted, the newest beat known.
func (v *verifier) advance(b wire.Beat) { v.index, v.preimage = b.Index, b.Preimage }

// Proves reports whether b is a beat of the chain that d signs. It takes up to wire.MaxStrand hashes (0.4 ms): the
// caller bounds how often a peer can make it do so.
func Proves(d *wire.Digest, b wire.Beat) bool {
	if b.Anchor != d.BeatAnchor.Name() || d.CheckChain() != nil {
		return false
	}
	v := newVerifier(d)
	return v.proves(b)
}

// Told takes a beat of owner that the peer from was asked for, and says to have come at heard: for a node that has no neighbours to
// relay it beats. It counts if it is true and newer than the newest known. Checking takes up to wire.MaxStrand hashes, which come out of
// no budget: the caller bounds how often.
func (t *Table) Told(from, owner wire.ID, b wire.Beat, heard, now time.Time) []Transition {
	now = t.observe(now)
	m := t.members[owner]
	if m == nil || b.Index <= m.verifier.index || !m.verifier.proves(b) {
		return nil
	}
	if heard.Before(m.heard) {
		heard = m.heard
	}
	all := t.fresh(m, from, b, now)
	m.heard = heard
	return all
}

// NewestBeat is the newest beat known of owner under the digest held of it; ok is false when there is none.
func (t *Table) NewestBeat(owner wire.ID) (b wire.Beat, ok bool) {
	m := t.members[owner]
	if m == nil || m.verifier.index == 0 {
		return wire.Beat{}, false
	}
	return wire.Beat{Anchor: m.digest.BeatAnchor.Name(), Index: m.verifier.index, Preimage: m.verifier.preimage}, true
}
