// This file models the access list of a network with one authority.

package sim

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// reloadAccess applies the access list, and disconnects the peers that it excludes.
func (p *process) reloadAccess(now time.Time) {
	if p.s.authority == nil {
		return
	}
	p.access = p.topic[members].state.Access([]wire.ID{p.s.authority.id})
	p.refused = false
	p.life.AccessChanged(p.access, now)
	p.runLifetime(now)
	p.flush(now)
	p.s.parted = p.s.clock
	for _, l := range p.links {
		if l != nil && !p.admits(l.peer) {
			p.s.after(0, nil, l.conn.edge.drop)
		}
	}
}

func changesAccess(r *gossipstate.Result) bool {
	isRule := func(key string) bool { return strings.HasPrefix(key, gossipstate.AccessPrefix) }
	return r.Old.Version == 0 || slices.ContainsFunc(r.Removed, isRule) ||
		slices.ContainsFunc(r.Changed, func(e *wire.Entry) bool { return isRule(e.Key) })
}

func (p *process) admits(n *node) bool { return p.access == nil || p.access.Member(n.id) }

// exchangeLists precedes a connection between a and b, and reports whether each admits the other.
func exchangeLists(a, b *process) bool {
	if a.access == nil {
		return true
	}
	a.offerList(b)
	b.offerList(a)
	return a.admits(b.node) && b.admits(a.node)
}

// offerList gives a member this node's copy of the authority, if that is newer than the member's.
func (p *process) offerList(to *process) {
	t, authority := to.topic[members], p.s.authority.id
	held, _ := t.state.Item(authority)
	if !p.admits(to.node) {
		ours, _ := p.topic[members].state.Item(authority)
		to.refused = to.refused || cmp.Or(cmp.Compare(ours.Generation, held.Generation), cmp.Compare(ours.Version, held.Version)) > 0
		return
	}
	want := wire.Want{Owner: authority, Generation: held.Generation, Version: held.Version}
	for _, u := range p.topic[members].state.Updates(want, wire.MaxFrame/2) {
		v, err := p.s.verify(t, &u)
		if err != nil {
			p.s.fail("node %d offers an access list that does not verify: %v", p.node.index, err)
			return
		}
		from := &link{peer: p.node, linkState: linkState{Peer: policy.NewPeer(p.node.id)}}
		_, _, _ = to.receive(t, v, arrival{from: from, by: bySync, age: p.age(authority)}, p.s.now()) // it checks the result
	}
}
