// This file holds the tracer of gossipsub meshes and message counts.

package p2phost

import (
	"maps"
	"slices"
	"sync"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
)

// MeshTracer is a pubsub.RawTracer that tracks the mesh peers of each topic and counts messages, which pubsub does not
// expose. It is safe for concurrent use.
type MeshTracer struct {
	mu     sync.Mutex
	mesh   map[string]map[peer.ID]bool
	counts GossipCounts
}

// GossipCounts holds the message counts of all topics since startup.
type GossipCounts struct {
	Delivered, Duplicate, Undeliverable, DroppedRPC, Graft, Prune uint64

	Rejected map[string]uint64 // keyed by pubsub's reason constants
}

// NewMeshTracer returns an empty tracer.
func NewMeshTracer() *MeshTracer {
	return &MeshTracer{mesh: map[string]map[peer.ID]bool{}, counts: GossipCounts{Rejected: map[string]uint64{}}}
}

// Peers returns the number of peers in the mesh of a gossipsub topic.
func (t *MeshTracer) Peers(topic string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.mesh[topic])
}

// Topics returns the sorted gossipsub topics whose mesh includes p.
func (t *MeshTracer) Topics(p peer.ID) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var topics []string
	for topic, peers := range t.mesh {
		if peers[p] {
			topics = append(topics, topic)
		}
	}
	slices.Sort(topics)
	return topics
}

// Counts returns a copy of the message counts.
func (t *MeshTracer) Counts() GossipCounts {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.counts
	c.Rejected = maps.Clone(c.Rejected)
	return c
}

func (t *MeshTracer) count(n *uint64) {
	t.mu.Lock()
	*n++
	t.mu.Unlock()
}

func (t *MeshTracer) Graft(p peer.ID, topic string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.counts.Graft++
	if t.mesh[topic] == nil {
		t.mesh[topic] = map[peer.ID]bool{}
	}
	t.mesh[topic][p] = true
}

func (t *MeshTracer) Prune(p peer.ID, topic string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.counts.Prune++
	delete(t.mesh[topic], p)
}

func (t *MeshTracer) OnClosedOutboundStream(p peer.ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, peers := range t.mesh {
		delete(peers, p)
	}
}

func (t *MeshTracer) Leave(topic string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.mesh, topic)
}

func (t *MeshTracer) RejectMessage(_ *pubsub.Message, why string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.counts.Rejected[why]++
}

func (t *MeshTracer) DeliverMessage(*pubsub.Message)       { t.count(&t.counts.Delivered) }
func (t *MeshTracer) DuplicateMessage(*pubsub.Message)     { t.count(&t.counts.Duplicate) }
func (t *MeshTracer) UndeliverableMessage(*pubsub.Message) { t.count(&t.counts.Undeliverable) }
func (t *MeshTracer) DropRPC(*pubsub.RPC, peer.ID)         { t.count(&t.counts.DroppedRPC) }

func (t *MeshTracer) OnNewOutboundStream(peer.ID, protocol.ID) {}
func (t *MeshTracer) Join(string)                              {}
func (t *MeshTracer) ValidateMessage(*pubsub.Message)          {}
func (t *MeshTracer) ThrottlePeer(peer.ID)                     {}
func (t *MeshTracer) RecvRPC(*pubsub.RPC)                      {}
func (t *MeshTracer) SendRPC(*pubsub.RPC, peer.ID)             {}

func (t *MeshTracer) SendRPCCompleted(*pubsub.RPC, peer.ID, time.Duration) {}
