// This file holds the gate's part in the access exchange of a private network. On each new connection both sides request the
// authorities' lists, and answer if the other side is a member. The replica transfers the lists.

package gate

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"

	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/progress"
	"github.com/p2pnode/p2pnode/gossipstate/internal/readers"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// firstListTimeout bounds the exchange of a node without a list with a peer that it has dialled, and cannot recognize as a member
// yet. Guess: 1.9 MB at 128 kbit/s.
const firstListTimeout = 2 * time.Minute

// AccessProtocol returns the protocol ID of a network's access stream.
func AccessProtocol(network string) protocol.ID {
	return protocol.ID(namePrefix + network + "/access/1.0.0")
}

// Authorities returns the configured authorities, or that of a change. The caller must not modify the result.
func (g *Gate) Authorities() []gossipstate.ID {
	if roots := g.roots.Load(); roots != nil {
		return *roots
	}
	return nil
}

// List returns the current access list. It is empty in a network without authorities.
func (g *Gate) List() *gossipstate.Access {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.list
}

// SetList replaces the access list.
func (g *Gate) SetList(list *gossipstate.Access) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.list = list
	clear(g.deniedUntil)
	g.broadcast()
	g.topics.Refresh()
}

// HoldsList reports whether this node holds the list of an authority.
func (g *Gate) HoldsList() bool { return g.List().Held() }

// knowsMembers reports whether this node can tell that a peer is not a member.
func (g *Gate) knowsMembers() bool { return !g.Private() || g.HoldsList() && !g.reading.Load() }

// Submits reports whether the access list lets owner submit jobs to all members: owner is an authority, or a rule lets it write keys
// that begin with gossipstate.WorkPrefix. It returns false unless Config names an authority: any member can make itself one by a change.
func (g *Gate) Submits(owner gossipstate.ID) bool {
	if !g.configured {
		return false
	}
	list := g.List()
	prefix, writers, _ := list.Writers().Rule(gossipstate.WorkPrefix)
	return list.Authority(owner) || prefix == gossipstate.WorkPrefix && slices.Contains(writers, owner)
}

// deny records that the non-member p was refused, so that its connections are closed at once for listRetry. A node that holds
// no list denies no peer, because p may be the one that brings it.
func (g *Gate) deny(p peer.ID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.list.Held() {
		g.deniedUntil[p] = time.Now().Add(listRetry)
	}
}

// denied reports whether p was denied less than listRetry ago.
func (g *Gate) denied(p peer.ID) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Now().Before(g.deniedUntil[p])
}

// PeerVersions returns where the versions of the authorities that the peer on c holds are recorded, once it has been
// sent the lists of this node. The record stays readable after c has closed.
func (g *Gate) PeerVersions(c network.Conn) (versions *atomic.Pointer[[]wire.Want]) {
	g.updateConn(c, func(v *connState) {
		if v.versions == nil {
			v.versions = new(atomic.Pointer[[]wire.Want])
		}
		versions = v.versions
	})
	return versions
}

// listContext bounds an exchange on c. Only that with a member lasts for as long as it makes progress.
func (g *Gate) listContext(parent context.Context, c network.Conn) (context.Context, context.CancelFunc) {
	limit := exchangeTimeout
	if g.expectsListFrom(c) {
		limit = firstListTimeout
	}
	ctx, stop := progress.WithTimeout(parent, exchangeTimeout)
	ctx, cancel := g.boundNonMember(ctx, c.RemotePeer(), limit)
	return ctx, func() {
		cancel()
		stop()
	}
}

// boundNonMember returns a context that ends after limit, unless p is a member by then.
func (g *Gate) boundNonMember(parent context.Context, p peer.ID, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(parent)
	timer := time.AfterFunc(limit, func() {
		if !g.Admits(p) {
			cancel()
		}
	})
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}

// ServeLists handles an access stream, and calls answer if the peer may have the lists. They come with the rest of the authorities'
// state on members, such as tags, so the request of a non-member waits until the peer is admitted or disconnected.
func (g *Gate) ServeLists(ctx context.Context, s network.Stream, answer func(context.Context)) {
	a, c := g.attached.Load(), s.Conn()
	// The peer does not acknowledge what it reads here, so only the deadlines of the frames can judge a member's progress.
	ctx, cancel := g.boundNonMember(ctx, c.RemotePeer(), exchangeTimeout)
	defer cancel()
	defer resetWith(ctx, s)()
	seemedUnguarded := g.isUnguarded(c)
	allowed := g.countRequest(c)
	if seemedUnguarded { // it has answered identify while it was starting
		announce(a, c.RemotePeer())
	}
	subscribes := func(slot *readers.Slot) bool { return slot.Conn == c && !slot.Syncs }
	if len(a.Readers.Remove(subscribes)) > 0 && a.OwnsHost { // see addPlainReader
		g.spawn(func(ctx context.Context) { g.settleByList(ctx, a, c) })
	}
	if !allowed || g.HoldsList() && !g.awaitGrant(ctx, c, 2*listGrace) {
		a.Replica.CountAccess("refused")
		g.refuseStream(s)
		return
	}
	answer(ctx)
}

// expectsListFrom reports whether this host has no list yet, and has sought out the peer on c.
func (g *Gate) expectsListFrom(c network.Conn) bool {
	return !g.HoldsList() && conns.Origin(g.attached.Load().Host, c).Has(conns.Outbound)
}
