// This file holds the compaction of the candidates' memory after a flood.

package discovery

import (
	"bytes"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	ma "github.com/multiformats/go-multiaddr"
)

// A table of at least compactThreshold candidates is compacted every compactEvery. It cannot wait until no candidate is new, because
// nodes pass those of a flood on to each other for an hour.
const (
	compactThreshold = 16
	compactEvery     = 5 * time.Minute
)

// compact copies all candidates, so that they are contiguous in memory after a flood. Go does not move objects: 40 KB of addresses that
// arrived one by one pinned 1.3 MB of otherwise empty pages (measured). No caller may hold a candidate across this call.
func (t *candidates) compact(now time.Time) {
	if len(t.order) < compactThreshold || now.Sub(t.compacted) < compactEvery {
		return
	}
	t.compacted, t.byPeer = now, make(map[peer.ID]*candidate, len(t.order))
	for i, old := range t.order {
		c := *old
		c.id, c.group, c.record = peer.ID(strings.Clone(string(c.id))), strings.Clone(c.group), bytes.Clone(c.record)
		c.worked, c.signed, c.unsigned = cloneAddrs(c.worked), cloneAddrs(c.signed), cloneAddrs(c.unsigned)
		t.order[i], t.byPeer[c.id] = &c, &c
	}
}

// cloneAddrs returns a deep copy of addrs.
func cloneAddrs(addrs []ma.Multiaddr) (clones []ma.Multiaddr) {
	for _, a := range addrs {
		if clone, err := ma.NewMultiaddrBytes(a.Bytes()); err == nil { // fails only for the empty address
			a = clone
		}
		clones = append(clones, a)
	}
	return clones
}
