// This file makes a change of the secret, and follows that of another member.
//
// Invariant: a node proves the new secret only after its replica has dropped what the excluded peers wrote, and it admits none of
// them meanwhile.

package gate

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/ownerid"
	"github.com/p2pnode/p2pnode/gossipstate/internal/readers"
)

// Change returns the latest change of the network's secret that this node has, or nil.
func (g *Gate) Change() *Change {
	s, _ := g.secrets.stored()
	return s.change
}

// Rivals returns the changes that other members have made at the same time as that of this node, as far as this process has heard.
func (g *Gate) Rivals() []*Change { return g.secrets.rivalChanges() }

// Propose returns a change that retires this node's secrets and those of all Rivals. It changes nothing. The zero secret stands for a
// random one. Error: ErrSecretUsed.
func (g *Gate) Propose(secret Secret, authority peer.ID, stay map[peer.ID]time.Time) (*Change, error) {
	if secret == (Secret{}) {
		rand.Read(secret[:])
	}
	var former []Secret
	for _, c := range append(g.Rivals(), g.Change()) {
		if c != nil {
			former = withMissing(withMissing(former, c.Former...), c.Secret)
		}
	}
	if former = withMissing(former, g.secrets.accepted()...); slices.Contains(former, secret) {
		return nil, ErrSecretUsed
	}
	return &Change{Secret: secret, Former: former[max(0, len(former)-maxFormer):], Authority: authority, Stay: stay}, nil
}

// Make carries out the result of Propose, and returns once the connected members have it or are disconnected. After an error,
// which is that of Replica.Exclude or of storing the change, it stays in force while this process runs.
func (g *Gate) Make(ctx context.Context, c *Change) error {
	g.changing.Lock()
	kept, err := g.follow(ctx, c, nil)
	g.changing.Unlock()
	var telling sync.WaitGroup
	for _, conn := range kept {
		telling.Go(func() { g.resettle(ctx, conn) })
	}
	telling.Wait()
	return err
}

// respond handles a change that the peer on from has told this node.
func (g *Gate) respond(ctx context.Context, c *Change, from network.Conn) {
	a := g.attached.Load()
	knows := g.IgnoresSecret() && a.Replica.Knows(ctx, from.RemotePeer())
	g.changing.Lock()
	defer g.changing.Unlock()
	l := g.secrets.listener()
	l.self, l.teller, l.private, l.knowsTeller = a.Host.ID(), from.RemotePeer(), g.Private(), knows
	switch l.respondTo(c) {
	case follow:
		if c.isPrivate() && a.Open {
			a.logLimited("the network has become private, but this node is open", "hint", "restart it without --open")
			return
		}
		kept, err := g.follow(context.WithoutCancel(ctx), c, from)
		a.Log.Info("followed a change of the network's secret", "told_by", l.teller, "authority", c.Authority, "members", len(c.Stay))
		if err != nil {
			a.Log.Warn("cannot store the change of the secret", "error", err)
		}
		for _, conn := range kept {
			g.spawn(func(ctx context.Context) { g.resettle(ctx, conn) })
		}
	case record:
		if a.Replica.Exclude(ctx, c, true) == nil {
			g.secrets.take(c, false)
			_ = g.saveSecrets(a) // it has been logged
		}
	case noteRival:
		if g.secrets.addRival(c) {
			a.Log.Error("two members have changed the secret at the same time", "peer", l.teller, "hint", "p2pnode health")
		}
	}
}

// follow makes c the change of this node, and returns the connections that it has kept. from is that of the teller, or nil. The
// caller must hold changing.
//
// A node that hears in time keeps its connections to the listed members, and tells them. A late one keeps only the teller, because
// the others may have taken a non-member's writes too.
func (g *Gate) follow(ctx context.Context, c *Change, from network.Conn) (kept []network.Conn, err error) {
	a := g.attached.Load()
	inTime := time.Now().Before(c.Stay[a.Host.ID()])
	keeps := func(p peer.ID) bool { return inTime && c.Stays(p) }
	g.mu.Lock()
	g.shut = true
	maps.DeleteFunc(g.peers, func(p peer.ID, _ peerRecord) bool { return !keeps(p) })
	g.broadcast()
	g.mu.Unlock()
	g.topics.Refresh()
	for _, conn := range a.Host.Network().Conns() {
		switch p := conn.RemotePeer(); {
		case g.Admits(p), from != nil && p == from.RemotePeer():
			kept = append(kept, conn)
			if !keeps(p) {
				g.resetStreams(conn)
			}
		case !g.conn(conn).server:
			g.cut(conn, c)
		}
	}
	err = a.Replica.Exclude(ctx, c, false)
	g.secrets.take(c, true)
	g.noteAuthority(c)
	err = errors.Join(err, g.saveSecrets(a))
	g.mu.Lock()
	g.shut = false
	g.broadcast()
	g.mu.Unlock()
	a.Replica.Changed(ctx)
	return kept, err
}

// noteAuthority makes the network private if c, which may be nil, has an authority and none is configured.
func (g *Gate) noteAuthority(c *Change) {
	if !c.isPrivate() || g.Private() {
		return
	}
	owner, _ := ownerid.Of(c.Authority) // parseChange has checked it
	g.roots.Store(&[]gossipstate.ID{owner})
	close(g.private)
}

// WentPrivate returns a channel that is closed once the network is private.
func (g *Gate) WentPrivate() <-chan struct{} { return g.private }

// resettle settles a connection again after a change, or ends it if its peer does not take the change.
func (g *Gate) resettle(ctx context.Context, c network.Conn) {
	a := g.attached.Load()
	switch has := g.tell(ctx, c); {
	case !has && g.mayTell(g.Change(), c.RemotePeer()):
		g.cut(c, g.Change())
	case !a.OwnsHost:
		g.ExchangeAsGuest(c.RemotePeer(), true)
	case g.Private():
		g.spawn(func(ctx context.Context) { g.settleByList(ctx, a, c) })
	case !g.Admits(c.RemotePeer()):
		g.exchangeLater(a, c)
	}
}

// cut ends the admission of the peer on c. A listed member may connect again, and is then told the change.
func (g *Gate) cut(c network.Conn, change *Change) {
	a, p := g.attached.Load(), c.RemotePeer()
	g.mu.Lock()
	delete(g.peers, p)
	g.mu.Unlock()
	g.topics.RefreshPeer(p)
	a.Readers.Remove(func(s *readers.Slot) bool { return s.Conn == c })
	switch {
	case !a.OwnsHost:
		g.resetStreams(c)
		g.ExchangeAsGuest(p, true)
	case change.Stays(p):
		_ = c.Close()
	default:
		g.Disconnect(p, "revoked", c)
	}
}

// isFollowing reports whether this node is between two secrets, and so cannot tell who is a member.
func (g *Gate) isFollowing() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.shut
}

func (g *Gate) awaitFollowed(ctx context.Context) {
	g.waitUntil(ctx, func() bool { return !g.isFollowing() })
}
