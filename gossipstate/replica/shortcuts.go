// This file opens, protects and closes the connections that shorten the push trees.

package replica

import (
	"context"
	"slices"

	"github.com/libp2p/go-libp2p/core/network"

	"github.com/p2pnode/p2pnode/gossipstate/internal/tree/survey"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// reservedPeers is how many connections are left to discovery, beats and gossipsub before a node adds any shortcut. It is the limit of
// a quiet node, which therefore has none.
const reservedPeers = 16

func (r *Replica) shortcutTag() string { return "p2pnode.shortcut/" + r.cfg.Network }

// RoomForShortcuts leaves half of the free connections to the nodes that choose this one.
func (d driver) RoomForShortcuts() int {
	count, limit, limited := d.t.r.countPeers()
	if !limited {
		return 0
	}
	return (limit - max(count, reservedPeers)) / 2
}

// Lasting leaves the decision to the end that has opened the connection, because only that closes it for being unused.
func (d driver) Lasting(peer wire.ID) bool {
	r, p := d.t.r, PeerOf(peer)
	if !r.cfg.OwnsHost || r.host.ConnManager().IsProtected(p, "") {
		return true
	}
	return slices.ContainsFunc(r.host.Network().ConnsToPeer(p), func(c network.Conn) bool {
		return c.Stat().Direction == network.DirInbound
	})
}

func (d driver) ChangeShortcuts(plan survey.Plan) {
	t, r := d.t, d.t.r
	for _, id := range plan.Keep {
		r.host.ConnManager().Protect(PeerOf(id), r.shortcutTag())
	}
	for _, id := range plan.Release {
		r.host.ConnManager().Unprotect(PeerOf(id), r.shortcutTag())
	}
	for _, id := range plan.Close {
		t.tasks.spawn(func(context.Context) { r.hangUp(PeerOf(id)) })
	}
	for _, id := range plan.Dial {
		t.tasks.spawn(func(ctx context.Context) {
			_ = r.connect(network.WithForceDirectDial(ctx, "shortcut"), id) // the trial ends after its timeout
		})
	}
}
