// This file holds what a Gate knows about non-members: those that are joining by an invite, and those that it has refused.

package replica

import (
	"context"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// All are guesses.
const (
	maxRefusedPeers = 64
	refusedFor      = time.Hour
	maxOverRate     = 64 // connections beyond the rate limit that may wait to present an invite
)

// RefusedPeer is a non-member whose connection this node has closed.
type RefusedPeer struct {
	ID       peer.ID
	Addr     string // the multiaddr of its latest connection
	Last     time.Time
	Attempts int
}

// List returns the current access list.
func (g *Gate) List() *gossipstate.Access {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.list
}

// Invited keeps the connection of a non-member that has presented an invite open for up to 10 s from its start, so that an authority
// can admit it. If none does, the peer may connect again at once.
func (g *Gate) Invited(c network.Conn) {
	g.updateExchange(c, func(v *exchangeState) { v.invited = true })
}

// awaitGrant waits until the peer on c is admitted: for grace, or until ctx ends if it has presented an invite.
func (g *Gate) awaitGrant(ctx context.Context, c network.Conn, grace time.Duration) error {
	short, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	err := g.await(short, c.RemotePeer(), c.IsClosed)
	if err != nil && g.exchange(c).invited {
		return g.await(ctx, c.RemotePeer(), c.IsClosed)
	}
	return err
}

// withSilentConns returns c, and the other connections on which its peer has asked for nothing. They are closed together, because
// rust-libp2p announces its topics again only after it has lost all of them.
func (g *Gate) withSilentConns(c network.Conn, n network.Network) []network.Conn {
	return slices.DeleteFunc(n.ConnsToPeer(c.RemotePeer()), func(other network.Conn) bool {
		v := g.exchange(other)
		return other != c && (v.requests > 0 || v.invited || g.hasSlot(other))
	})
}

// admitOverRate reports whether a peer beyond the rate limit of non-members has joined by an invite, as many may at once.
func (g *Gate) admitOverRate(ctx context.Context, c network.Conn) bool {
	defer g.overRate.Add(-1)
	return g.overRate.Add(1) <= maxOverRate && len(g.List().Invites()) > 0 && g.awaitGrant(ctx, c, listGrace) == nil
}

// noteRefused records that the peer on c was not admitted.
func (g *Gate) noteRefused(c network.Conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.list.Held() {
		return
	}
	p := RefusedPeer{ID: c.RemotePeer(), Addr: c.RemoteMultiaddr().String(), Last: time.Now(), Attempts: 1}
	if i := slices.IndexFunc(g.refused, func(old RefusedPeer) bool { return old.ID == p.ID }); i >= 0 {
		p.Attempts += g.refused[i].Attempts
		g.refused = slices.Delete(g.refused, i, i+1)
	}
	g.refused = slices.Insert(g.refused[:min(len(g.refused), maxRefusedPeers-1)], 0, p)
}

// refusedLately returns the refused peers that are still not members, the latest first.
func (g *Gate) refusedLately() []RefusedPeer {
	g.mu.Lock()
	all := slices.Clone(g.refused)
	g.mu.Unlock()
	return slices.DeleteFunc(all, func(p RefusedPeer) bool { return time.Since(p.Last) > refusedFor || g.Admits(p.ID) })
}
