// This file keeps the state of a private network from members that do not know that it is private.
//
// A member that has lost its data directory, but not its key, is still on the access list. If it starts without an authority, it
// has no gate, and would pass all keys on to any peer. So a connection carries state only if its peer has shown that it has a
// gate, or if it serves no state at all, like the JavaScript client and a plain subscriber.

package replica

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
)

// identity is what identify has shown of the peer on one connection.
type identity struct {
	known       bool // identify has ended, perhaps in failure
	hasGate     bool
	servesState bool
	isNode      bool // a node may answer identify before it has registered its protocols
}

// provesGate reports whether the peer has a gate. Each gate requests the list, whatever identify has said.
func (v exchangeState) provesGate() bool { return v.requests > 0 || v.identity.hasGate }

// mayCarry reports whether a stream with protocol id is safe on the connection.
func (v exchangeState) mayCarry(id protocol.ID) bool {
	switch {
	case v.provesGate():
		return true
	case !v.identity.known, v.identity.servesState:
		return false
	}
	return !v.identity.isNode || testsReachability(id)
}

// testsReachability reports whether id is a protocol of netcheck, which runs with a node's key and agent, but without a replica.
func testsReachability(id protocol.ID) bool {
	return strings.HasPrefix(string(id), "/libp2p/") || strings.Contains(string(id), "/dialback/")
}

// mayCarry reports whether a stream with protocol id is safe on c. A gate without a replica has no state to protect.
func (g *Gate) mayCarry(c network.Conn, id protocol.ID) bool {
	return !g.attached.Load() || g.exchange(c).mayCarry(id)
}

// isUnguarded reports whether the peer on c is known to serve state without a gate.
func (g *Gate) isUnguarded(c network.Conn) bool {
	v := g.exchange(c)
	return v.identity.servesState && !v.provesGate()
}

// awaitProof waits until c may carry a stream with protocol id. The stream of a pubsub waits only for identify, because it can
// be gated by topic.
func (g *Gate) awaitProof(ctx context.Context, c network.Conn, id protocol.ID) error {
	if g.mayCarry(c, id) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, gateTimeout)
	defer cancel()
	g.waitUntil(ctx, func() bool {
		return g.mayCarry(c, id) || c.IsClosed() || g.isPubsub(id) && g.exchange(c).identity.known
	})
	if !g.mayCarry(c, id) {
		return fmt.Errorf("%w: %s names no authority", ErrNotAdmitted, c.RemotePeer())
	}
	return nil
}

// noteIdentity records the result of identify on c.
func (r *Replica) noteIdentity(c network.Conn, agent string, protocols []protocol.ID) {
	if r.gate == nil {
		return
	}
	r.updateProof(c, func(v *exchangeState) {
		v.identity = identity{
			known: true, isNode: strings.HasPrefix(agent, "p2pnode/"),
			hasGate: slices.Contains(protocols, r.accessProtocol()), servesState: slices.Contains(protocols, r.syncProtocol()),
		}
	})
	if p := c.RemotePeer(); r.gate.isUnguarded(c) && r.gate.Admits(p) && r.refusals.Allow() {
		r.log.Warn("refused a member that names no authority, and so would serve all keys to any peer", "peer", p,
			"hint", "restart it with --authority "+PeerOf(r.gate.roots[0]).String())
	}
}

// noteStoredIdentity records what the peerstore knows of p for those of its connections that have no result of identify.
func (r *Replica) noteStoredIdentity(p peer.ID) {
	if r.gate == nil {
		return
	}
	stored, _ := r.bare.Peerstore().Get(p, "AgentVersion")
	agent, _ := stored.(string)
	protocols, _ := r.bare.Peerstore().GetProtocols(p) // none if p is unknown
	for _, c := range r.bare.Network().ConnsToPeer(p) {
		if !r.gate.exchange(c).identity.known {
			r.noteIdentity(c, agent, protocols)
		}
	}
}

// updateProof is Gate.updateExchange for a change that may decide whether c carries the network's topics.
func (r *Replica) updateProof(c network.Conn, change func(*exchangeState)) {
	before := r.gate.mayCarry(c, "")
	r.gate.updateExchange(c, change)
	if r.gate.mayCarry(c, "") != before && r.gate.Admits(c.RemotePeer()) {
		r.gate.topics.RefreshPeer(c.RemotePeer())
	}
}

// isUnguarded reports whether p is known to serve state without a gate on all its connections.
func (r *Replica) isUnguarded(p peer.ID) bool {
	isUsable := func(c network.Conn) bool { return !r.gate.isUnguarded(c) }
	return r.gate != nil && !slices.ContainsFunc(r.bare.Network().ConnsToPeer(p), isUsable)
}
