// This file holds the delivery of rumors to peers that are not nodes, outside the gossipsub mesh.

package p2phost

import (
	"maps"
	"slices"
	"sync"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"

	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

const (
	// subscriberScore is below 0, so that gossipsub never grafts the peer, and far above all other thresholds.
	subscriberScore = -0.001
	// graftedScore also stops gossip, as for a mesh peer. A client with its own message IDs would request every message again, and
	// count each answer as a broken promise.
	graftedScore = noGossip + subscriberScore
)

// Subscribers keeps the mesh for nodes. A subscriber, which is any other peer on a topic, may have no second connection and so forward
// nothing. When it grafts, it is recorded here instead of in the mesh, and is sent every message of the topic. To the subscriber this
// looks like a mesh link.
//
// Subscribers is a pubsub.RawTracer that also feeds a MeshTracer. Pubsub must call Inspect for each RPC, and add Score to each score.
type Subscribers struct {
	*MeshTracer
	Gate          *gate.Gate
	host          host.Host
	router        *pubsub.GossipSubRouter
	valid         func(topic string) bool
	nodeProtocols []protocol.ID

	mu      sync.Mutex
	grafted map[peer.ID][]string // the topics of each subscriber; never empty
}

// NewSubscribers returns the subscribers of those gossipsub topics of a network that valid accepts.
func NewSubscribers(h host.Host, router *pubsub.GossipSubRouter, mesh *MeshTracer, network string, valid func(topic string) bool) *Subscribers {
	prefix := protocol.ID(addrs.ProtocolPrefix + network)
	return &Subscribers{
		MeshTracer: mesh, host: h, router: router, valid: valid, grafted: map[peer.ID][]string{},
		// Every replica that writes serves beats. A starting node serves dial-backs earlier.
		nodeProtocols: []protocol.ID{prefix + "/beat/1.0.0", prefix + "/dialback/1.0.0"},
	}
}

// isNode reports whether p is admitted, and has identified itself as a node of the network.
func (s *Subscribers) isNode(p peer.ID) bool {
	id, err := s.host.Peerstore().FirstSupportedProtocol(p, s.nodeProtocols...)
	return err == nil && id != "" && s.Gate.Admits(p)
}

// Score returns what to add to the gossipsub score of p: 0 for a node, and a negative number for a subscriber.
func (s *Subscribers) Score(p peer.ID) float64 {
	if s.isNode(p) {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.grafted[p] != nil {
		return graftedScore
	}
	return subscriberScore
}

// Inspect takes the grafts of a subscriber out of rpc and records them. If a peer turns out to be a node after it has grafted, Inspect
// puts its grafts into its next RPC.
func (s *Subscribers) Inspect(from peer.ID, rpc *pubsub.RPC) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, sub := range rpc.Subscriptions {
		if !sub.GetSubscribe() {
			s.remove(from, sub.GetTopicid())
		} else if s.Gate.IsReader(from) { // the gate may have dropped an earlier graft
			s.add(from, sub.GetTopicid())
		}
	}
	for _, prune := range rpc.GetControl().GetPrune() {
		s.remove(from, prune.GetTopicID())
	}
	switch grafts := rpc.GetControl().GetGraft(); {
	case len(grafts) == 0 && s.grafted[from] == nil:
	case s.isNode(from):
		if rpc.Control == nil {
			rpc.Control = &pubsubpb.ControlMessage{}
		}
		for _, topic := range s.grafted[from] {
			rpc.Control.Graft = append(rpc.Control.Graft, &pubsubpb.ControlGraft{TopicID: &topic})
		}
		delete(s.grafted, from)
		s.Gate.RemoveSubscriber(from)
	case len(grafts) > 0:
		rpc.Control.Graft = nil
		for _, graft := range grafts {
			s.add(from, graft.GetTopicID())
		}
	}
}

// add begins the delivery of a topic to p. The caller must hold mu.
func (s *Subscribers) add(p peer.ID, topic string) {
	if s.valid(topic) && len(s.grafted[p]) < wire.MaxTopics && !slices.Contains(s.grafted[p], topic) {
		s.grafted[p] = append(s.grafted[p], topic)
		s.dropDisconnected()
		s.Gate.AddSubscriber(p)
	}
}

// remove ends the delivery of a topic to p. The caller must hold mu.
func (s *Subscribers) remove(p peer.ID, topic string) {
	if left := slices.DeleteFunc(s.grafted[p], func(t string) bool { return t == topic }); len(left) > 0 {
		s.grafted[p] = left
	} else {
		delete(s.grafted, p)
	}
}

// dropDisconnected forgets the subscribers that have gone. One with only a limited connection may get a direct one,
// and does not graft again. The caller must hold mu.
func (s *Subscribers) dropDisconnected() {
	maps.DeleteFunc(s.grafted, func(p peer.ID, _ []string) bool {
		return s.host.Network().Connectedness(p) == network.NotConnected
	})
}

// OnClosedOutboundStream implements pubsub.RawTracer.
func (s *Subscribers) OnClosedOutboundStream(p peer.ID) {
	s.MeshTracer.OnClosedOutboundStream(p)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropDisconnected()
}

// Graft implements pubsub.RawTracer. The mesh now delivers the topic to p.
func (s *Subscribers) Graft(p peer.ID, topic string) {
	s.MeshTracer.Graft(p, topic)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.remove(p, topic)
	s.Gate.RemoveSubscriber(p)
}

// DeliverMessage implements pubsub.RawTracer, and forwards a validated message to the subscribers. Pubsub calls it in the goroutine that
// owns the router. It does not call it for this node's own messages, which flood publishing sends to all peers on the topic.
func (s *Subscribers) DeliverMessage(m *pubsub.Message) {
	s.MeshTracer.DeliverMessage(m)
	var to []peer.ID
	s.mu.Lock()
	for p, topics := range s.grafted {
		if p != m.ReceivedFrom && p != m.GetFrom() && slices.Contains(topics, m.GetTopic()) {
			to = append(to, p)
		}
	}
	s.mu.Unlock()
	for _, p := range to {
		s.router.SendControl(p, &pubsubpb.ControlMessage{}, m.Message)
	}
}
