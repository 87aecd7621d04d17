// This file asks for the connections that shorten the push trees, and reports how the trees use connections.

package replica

import (
	"context"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate/internal/tree/survey"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// reservedPeers is how many connections are left to discovery, beats and gossipsub before a node adds any shortcut. It is the limit of
// a quiet node, which therefore has none.
const reservedPeers = 16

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
	if !r.cfg.OwnsHost || conns.IsProtected(r.host, p) {
		return true
	}
	return slices.ContainsFunc(r.host.Network().ConnsToPeer(p), func(c network.Conn) bool {
		return c.Stat().Direction == network.DirInbound
	})
}

func (d driver) ChangeShortcuts(plan survey.Plan) {
	t, r := d.t, d.t.r
	for _, id := range plan.Keep {
		r.shortcuts.Hold(PeerOf(id))
	}
	for _, id := range plan.Release {
		r.shortcuts.Release(PeerOf(id))
	}
	for _, id := range plan.Close {
		t.tasks.spawn(func(context.Context) { conns.HangUp(r.host, PeerOf(id)) })
	}
	for _, id := range plan.Dial {
		t.tasks.spawn(func(ctx context.Context) {
			_ = r.connect(network.WithForceDirectDial(ctx, "shortcut"), conns.Shortcut, id) // the trial ends after its timeout
		})
	}
}

// Spreading describes how the push trees use this node's connections.
type Spreading struct {
	// Leaf means that this node's uplink has been too slow within ten minutes. It sends its changes to one peer, and forwards none.
	Leaf bool
	// Shortcuts are the peers that either end has chosen for a short round trip.
	Shortcuts []peer.ID
	// Avoided are the peers to which changes are pushed only if no other path exists.
	Avoided []peer.ID
}

// Spreading returns the present use of the connections. Errors: ErrStopped and that of ctx.
func (r *Replica) Spreading(ctx context.Context) (s Spreading, err error) {
	err = r.read(ctx, func(t *loop) {
		current := t.view.Spreading(time.Now())
		s.Leaf = current.Leaf
		for _, id := range current.Shortcuts {
			s.Shortcuts = append(s.Shortcuts, t.peerOf(id))
		}
		for _, id := range current.Avoided {
			s.Avoided = append(s.Avoided, t.peerOf(id))
		}
	})
	return s, err
}
