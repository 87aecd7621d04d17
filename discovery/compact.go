// This file holds the compaction of the candidates' memory after a flood.

package discovery

import (
	"bytes"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	ma "github.com/multiformats/go-multiaddr"
)

// The table is compacted when compactThreshold candidates are new and none has been added for compactDelay. By then a
// flood is over and its garbage has been collected.
const (
	compactThreshold = 64
	compactDelay     = 5 * time.Minute
)

// compact copies the data of all candidates after a flood, so that it is contiguous in memory. Go does not move
// objects: 40 KB of addresses that arrived one by one pinned 1.3 MB of otherwise empty pages (measured).
func (t *candidates) compact(now time.Time) {
	if t.added < compactThreshold || now.Sub(t.newest) < compactDelay {
		return
	}
	all := t.byPeer
	t.added, t.byPeer = 0, make(map[peer.ID]*candidate, len(all))
	for _, c := range all {
		c.id, c.group, c.record = peer.ID(strings.Clone(string(c.id))), strings.Clone(c.group), bytes.Clone(c.record)
		c.worked, c.signed, c.unsigned = cloneAddrs(c.worked), cloneAddrs(c.signed), cloneAddrs(c.unsigned)
		t.byPeer[c.id] = c
	}
}

// cloneAddrs returns a deep copy of addrs.
func cloneAddrs(addrs []ma.Multiaddr) (clones []ma.Multiaddr) {
	for _, a := range addrs {
		if clone, err := ma.NewMultiaddrBytes(a.Bytes()); err == nil { // all but the empty address
			a = clone
		}
		clones = append(clones, a)
	}
	return clones
}
