package sim

import (
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file models the access exchange, which precedes a connection in a network with an authority. It takes no time.

func (p *process) admits(n *node) bool { return p.Access() == nil || p.Access().Member(n.id) }

// exchangeLists gives each process the other's list if that is newer, and reports whether each then admits the other.
func exchangeLists(a, b *process) bool {
	if a.Access() == nil {
		return true
	}
	if a.node.isFrozen() || b.node.isFrozen() {
		return false
	}
	if a.node.readsFeed || b.node.readsFeed {
		return false
	}
	a.offerList(b)
	b.offerList(a)
	a.refuseNonMember(b)
	b.refuseNonMember(a)
	return a.admits(b.node) && b.admits(a.node)
}

func (p *process) offerList(to *process) {
	asking, answering := to.NewSync(p.Self), p.NewSync(to.Self)
	asking.Lists, answering.Lists = true, true
	batch, _ := answering.Answers(wire.Members, answering.NewerLists(asking.ListWants()), policy.MaxUpdate, false) // of one authority
	updates := batch.Updates()
	for i := range updates {
		to.takeUpdate(asking, p.node, &updates[i])
	}
}

func (p *process) refuseNonMember(peer *process) {
	if !p.admits(peer.node) {
		versions := p.NewSync(peer.Self).ListWants()
		peer.RefusedBy(p.Self, &versions)
	}
}
