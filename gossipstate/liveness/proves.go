package liveness

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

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
