// This file decides which connections a follower or reader may close. On an application's host it has to have opened them.

package replica

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/identify"
	"github.com/libp2p/go-libp2p/p2p/protocol/ping"
)

// dialRecorder is a host that records to which peers it has made the first connection.
type dialRecorder struct {
	host.Host
	peers sync.Map // of peer.ID
}

func (h *dialRecorder) Connect(ctx context.Context, p peer.AddrInfo) error {
	wasConnected := h.Network().Connectedness(p.ID) != network.NotConnected
	err := h.Host.Connect(ctx, p)
	if !wasConnected && h.Network().Connectedness(p.ID) != network.NotConnected { // even if ctx has ended during identify
		h.peers.Store(p.ID, true)
	}
	return err
}

// mayLeave reports whether p is a member whose connections serve only this follower or reader.
func (r *Replica) mayLeave(p peer.ID) bool {
	_, opened := r.own.peers.Load(p)
	switch {
	case !r.isNode(p), r.hasForeignStream(p):
		return false
	case r.cfg.OwnsHost:
		return true
	}
	return opened && !r.sharesForeignTopic(p) && !r.isProtectedByOthers(p)
}

// hasForeignStream reports whether another protocol uses a connection to p, as the application's or a relay's does.
func (r *Replica) hasForeignStream(p peer.ID) bool {
	own := []string{namePrefix + r.cfg.Network + "/", "/meshsub/", identify.ID, ping.ID}
	for _, c := range r.bare.Network().ConnsToPeer(p) {
		for _, s := range c.GetStreams() {
			id := string(s.Protocol()) // empty while it is negotiated
			if id != "" && !slices.ContainsFunc(own, func(prefix string) bool { return strings.HasPrefix(id, prefix) }) {
				return true
			}
		}
	}
	return false
}

// sharesForeignTopic reports whether the application and p have both joined another gossipsub topic.
func (r *Replica) sharesForeignTopic(p peer.ID) bool {
	return r.pubsub != nil && slices.ContainsFunc(r.pubsub.GetTopics(), func(topic string) bool {
		return !slices.Contains(r.gossipTopics(), topic) && slices.Contains(r.pubsub.ListPeers(topic), p)
	})
}

// isProtectedByOthers reports whether p is protected for any reason but the meshes of this node's topics. A connection manager cannot
// list its tags, so those of the meshes are lifted for the question.
func (r *Replica) isProtectedByOthers(p peer.ID) bool {
	manager := r.bare.ConnManager()
	for _, topic := range r.gossipTopics() {
		if tag := "pubsub:" + topic; manager.IsProtected(p, tag) {
			manager.Unprotect(p, tag)
			defer manager.Protect(p, tag)
		}
	}
	return manager.IsProtected(p, "")
}

func (r *Replica) gossipTopics() (names []string) {
	for _, topic := range r.topicNames() {
		names = append(names, GossipTopic(r.cfg.Network, topic))
	}
	return names
}
