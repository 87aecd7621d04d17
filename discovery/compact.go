package discovery

import (
	"bytes"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	ma "github.com/multiformats/go-multiaddr"
)

// Candidates are gathered when gatherFrom are new, and none has come for gatherAfter: a flood is over then, and its garbage collected.
const (
	gatherFrom  = 64
	gatherAfter = 5 * time.Minute
)

// gather copies what candidates refer to after a flood, so that it lies together. Go moves no object: 40 KB of addresses that came one
// by one kept 1.3 MB of pages that nothing else was on any more (measured).
func (t *candidates) gather(now time.Time) {
	if t.scattered < gatherFrom || now.Sub(t.newest) < gatherAfter {
		return
	}
	all := t.byPeer
	t.scattered, t.byPeer = 0, make(map[peer.ID]*candidate, len(all))
	for _, c := range all {
		c.id, c.group, c.record = peer.ID(strings.Clone(string(c.id))), strings.Clone(c.group), bytes.Clone(c.record)
		c.signed, c.told = cloneAddrs(c.signed), cloneAddrs(c.told)
		t.byPeer[c.id] = c
	}
}

// cloneAddrs shares no memory with addrs.
func cloneAddrs(addrs []ma.Multiaddr) (clones []ma.Multiaddr) {
	for _, a := range addrs {
		if clone, err := ma.NewMultiaddrBytes(a.Bytes()); err == nil { // all but the empty address
			a = clone
		}
		clones = append(clones, a)
	}
	return clones
}
