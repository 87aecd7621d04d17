// This file tracks the connected peers.

package replica

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto/pb"
	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/p2p/host/eventbus"
	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// link adds to a link of the holder the streams of one connected peer.
type link struct {
	*holder.Link // its Owner is the peer's linkID
	peer         peer.ID
	beats        *beatLink // nil unless a beat stream is running
	push         pushLink

	digestStreams *rate.Limiter // limits the streams that this node opens for digest queries
	forwards      *rate.Limiter // limits the digest queries that this node forwards for the peer
}

// peerOf is the inverse of linkID for a connected peer or an owner. It returns "" for the zero ID.
func (t *loop) peerOf(id gossipstate.ID) peer.ID {
	if l := t.links.of(t.view.Peers.Get(id)); l != nil {
		return l.peer
	}
	return peerOrNone(id)
}

// isOwner reports whether the peer has an Ed25519 key, without which it cannot be a member.
func (l *link) isOwner() bool { return l.peer == PeerOf(l.Owner) }

// linkSet holds the links by peer ID.
type linkSet map[peer.ID]*link

// of returns the link that p belongs to, or nil if p is nil.
func (ls linkSet) of(p *policy.Peer) *link {
	if p == nil {
		return nil
	}
	if l := ls[PeerOf(p.Owner)]; l != nil {
		return l
	}
	for _, l := range ls { // the peer has no Ed25519 key
		if l.Owner == p.Owner {
			return l
		}
	}
	return nil
}

// linkID returns the 32 bytes that stand for p in syncs: its owner ID or, if its key is not Ed25519, the SHA-256 of its peer ID. Such a
// peer can read and pass on state, but cannot own any. The only error is for an Ed25519 key that is not valid.
func linkID(p peer.ID) (gossipstate.ID, error) {
	owner, err := OwnerOf(p)
	if err == nil {
		return owner, nil
	}
	if key, _ := p.ExtractPublicKey(); p == "" || key != nil && key.Type() == pb.KeyType_Ed25519 {
		return gossipstate.ID{}, err
	}
	return sha256.Sum256([]byte(p)), nil
}

// link returns the link of p and creates it if necessary. It returns nil for a peer whose key is not valid.
func (t *loop) link(p peer.ID) *link {
	l := t.links[p]
	if l == nil {
		owner, err := linkID(p)
		if err != nil {
			return nil
		}
		var salt wire.Salt
		rand.Read(salt[:])
		l = &link{Link: t.holder.AddLink(owner, salt), peer: p}
		l.digestStreams, l.forwards = rate.NewLimiter(digestStreamRate, digestStreamBurst), rate.NewLimiter(forwardRate, forwardRate)
		t.links[p] = l
	}
	return l
}

// randomLink returns a random link that takes syncs and satisfies ok, or nil.
func (t *loop) randomLink(ok func(*link) bool) *link {
	return t.links.of(t.view.Peers.Random(t.rng, func(p *policy.Peer) bool { return ok(t.links.of(p)) }))
}

// subscribeHost subscribes to the host events that create and remove links.
func (r *Replica) subscribeHost() (event.Subscription, error) {
	sub, err := r.host.EventBus().Subscribe([]any{
		new(event.EvtPeerIdentificationCompleted), new(event.EvtPeerIdentificationFailed),
		new(event.EvtPeerProtocolsUpdated), new(event.EvtPeerConnectednessChanged),
	}, eventbus.BufSize(1024), eventbus.Name("p2pnode/replica"))
	if err != nil {
		return nil, fmt.Errorf("subscribing to host events: %w", err)
	}
	return sub, nil
}

// followHost keeps the links consistent with the host's connections until ctx ends.
func (r *Replica) followHost(ctx context.Context, sub event.Subscription) {
	defer sub.Close()
	for _, p := range r.host.Network().Peers() {
		r.gate.NoteStoredIdentity(p)
		r.do(ctx, func(t *loop) { t.connected(p) })
	}
	for {
		select {
		case <-ctx.Done():
			return
		case e := <-sub.Out():
			switch e := e.(type) {
			case event.EvtPeerIdentificationCompleted:
				r.gate.NoteIdentity(e.Conn, e.AgentVersion, e.Protocols)
				r.do(ctx, func(t *loop) { t.connected(e.Peer) })
			case event.EvtPeerIdentificationFailed:
				r.gate.NoteStoredIdentity(e.Peer)
			case event.EvtPeerProtocolsUpdated:
				r.do(ctx, func(t *loop) { t.connected(e.Peer) })
			case event.EvtPeerConnectednessChanged:
				if e.Connectedness == network.NotConnected {
					r.do(ctx, func(t *loop) { t.connectionLost(e.Peer) })
				}
			}
		}
	}
}

// connected creates the link to a peer that supports the sync protocol and schedules a sync. A peer that has stopped supporting the
// protocol is no longer used.
func (t *loop) connected(p peer.ID) {
	t.r.gate.ExchangeAsGuest(p, false) // also with a relay, which this node may not know as a member
	if !t.isOfNetwork(p) {
		return
	}
	isNode := t.r.isNode(p)
	switch {
	case t.r.follows && isNode:
		t.rememberNode(p)
	case t.r.follows:
		if l := t.links[p]; l != nil {
			t.holder.LoseSource(l.Owner)
		}
		t.dropGuess(p)
		t.foreign.note(t.r.host, p, t.r.cfg.Network, time.Now())
	}
	if t.view.MayRead() && t.r.speaks(p, t.r.feedProtocol()) {
		t.r.readFeedsSoon()
	}
	if !t.r.isConnected(p) || !t.r.gate.Admits(p) || t.view.Reads() {
		return
	}
	if !t.r.speaks(p, t.r.syncProtocol()) || t.r.gate.IsUnguarded(p) {
		if l := t.links[p]; l != nil {
			l.TakesSyncs = false
		}
		return
	}
	l := t.link(p)
	if l == nil {
		return
	}
	l.TakesBeats = isNode && l.isOwner()
	t.connectPushes(l)
	t.holder.Syncs.Connected(l.Peer, t.view.Me.Published, time.Now())
}

// speaks reports whether p has announced a protocol.
func (r *Replica) speaks(p peer.ID, id protocol.ID) bool {
	supported, err := r.host.Peerstore().FirstSupportedProtocol(p, id)
	return err == nil && supported != ""
}

// connectionLost handles the end of the last connection to p. If that was a follower's node, it dials at once.
func (t *loop) connectionLost(p peer.ID) {
	t.disconnected(p)
	if now := time.Now(); t.redials() && t.redial.known.find(p) != nil {
		t.holder.DecideContact(now)
		t.maintainConnection(now)
	}
}

// disconnected removes the link of p, unless p is connected and admitted. A reader has no links.
func (t *loop) disconnected(p peer.ID) {
	if t.r.isConnected(p) && t.r.gate.Admits(p) && !t.view.Reads() {
		return
	}
	if id, err := linkID(p); err == nil && !t.r.isConnected(p) {
		t.holder.LoseSource(id)
	}
	if l := t.links[p]; l != nil {
		delete(t.links, p)
		t.holder.RemoveLink(l.Link)
		t.stopPushes(l)
		if l.beats != nil {
			t.holder.Engine.Lost(&l.beats.Stream, time.Now())
		}
	}
}

// SlowLink is a connection on which state has moved at less than 1 Mbit/s in the last five minutes.
type SlowLink struct {
	Peer    peer.ID
	Sending bool // from this node to the peer
	Rate    int  // bytes per second
}

// SlowLinks returns the slow connections. Errors: ErrStopped and that of ctx.
func (r *Replica) SlowLinks(ctx context.Context) (links []SlowLink, err error) {
	err = r.read(ctx, func(t *loop) {
		for _, l := range t.view.SlowLinks(time.Now()) {
			links = append(links, SlowLink{t.peerOf(l.Peer), l.Sending, l.Rate()})
		}
	})
	return links, err
}
