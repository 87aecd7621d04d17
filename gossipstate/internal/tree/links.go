// This file follows the node's peers, and chooses which of their links serve which purpose.

package tree

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// peersFor is how long a result of Node.Peers is used (guess).
const peersFor = 250 * time.Millisecond

// floodLinks returns the first links, which get floods and backup copies, and are the first to get announcements and grafts.
func (t *Tree) floodLinks() []*link { return t.links[:min(len(t.links), Fanout)] }

// chooseSample selects the links by which the load of the network is measured. They steer failure detection, so the choice must not
// depend on distance, and further peers must not displace them.
func (t *Tree) chooseSample() {
	t.meter.Sample = t.meter.Sample[:0]
	for _, l := range t.links[:min(len(t.links), Fanout)] {
		t.meter.Sample = append(t.meter.Sample, &l.flow)
	}
}

// updateLinks follows Node.Peers. Only a tree that is in use calls it.
//
// A new link joins a tree by a graft or a flood. If it joined all trees at once, each connection for a sync would cause
// duplicates of every owner.
func (t *Tree) updateLinks(now time.Time) {
	if now.Sub(t.linksAt) < peersFor {
		return
	}
	old := t.links
	t.links, t.linksAt = nil, now
	for _, peer := range t.node.Peers() {
		if !t.Reaches(peer) {
			t.byPeer[peer] = &link{peer: peer}
			t.willAnnounce(now)
		}
		t.links = append(t.links, t.byPeer[peer])
	}
	t.chooseSample()
	for _, l := range old {
		if !slices.Contains(t.links, l) {
			t.remove(l)
		}
	}
}

// Connected reports that Node.Peers may have a new peer.
func (t *Tree) Connected() {
	t.linksAt, t.pending = time.Time{}, t.pending || len(t.recent) > 0
}

// Lost reports that the connection or a stream to peer has ended, so that frames may have been lost.
func (t *Tree) Lost(peer wire.ID) {
	if l := t.byPeer[peer]; l != nil {
		t.links = without(t.links, l)
		t.chooseSample()
		t.remove(l)
	}
}

// remove forgets l, and has the active owners of which it was the only parent flooded to this node again.
func (t *Tree) remove(l *link) {
	delete(t.byPeer, l.peer)
	for _, r := range t.recent {
		if len(r.parents) == 1 && r.parents[0] == l {
			t.pending = true
			for _, other := range t.floodLinks() {
				other.graft(r.owner.Short())
			}
		}
	}
	for _, r := range t.routes {
		r.children, r.parents, r.pruned = without(r.children, l), without(r.parents, l), without(r.pruned, l)
		if r.bypass == l {
			r.bypass = nil
		}
	}
}
