// This file holds the filter of gossipsub subscriptions.

package p2phost

import (
	"maps"
	"slices"
	"sync"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// SubscriptionFilter is a pubsub.SubscriptionFilter that accepts up to wire.MaxTopics subscriptions of each peer. It includes topics
// that this node is not on, because it may join them later, and a peer announces its subscriptions only once per connection.
type SubscriptionFilter struct {
	valid     func(topic string) bool
	connected func(peer.ID) bool

	mu       sync.Mutex
	accepted map[peer.ID][]string
}

// NewSubscriptionFilter returns a filter for the topics that valid accepts.
func NewSubscriptionFilter(valid func(topic string) bool, connected func(peer.ID) bool) *SubscriptionFilter {
	return &SubscriptionFilter{valid: valid, connected: connected, accepted: map[peer.ID][]string{}}
}

// CanSubscribe implements pubsub.SubscriptionFilter.
func (f *SubscriptionFilter) CanSubscribe(topic string) bool { return f.valid(topic) }

// FilterIncomingSubscriptions implements pubsub.SubscriptionFilter.
func (f *SubscriptionFilter) FilterIncomingSubscriptions(from peer.ID, subs []*pubsubpb.RPC_SubOpts) ([]*pubsubpb.RPC_SubOpts, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	topics, known := f.accepted[from]
	if !known {
		maps.DeleteFunc(f.accepted, func(p peer.ID, _ []string) bool { return !f.connected(p) })
	}
	var passed []*pubsubpb.RPC_SubOpts
	for _, sub := range pubsub.FilterSubscriptions(subs, f.valid) {
		topics = slices.DeleteFunc(topics, func(topic string) bool { return topic == sub.GetTopicid() })
		if sub.GetSubscribe() {
			if len(topics) == wire.MaxTopics {
				continue
			}
			topics = append(topics, sub.GetTopicid())
		}
		passed = append(passed, sub)
	}
	f.accepted[from] = topics
	return passed, nil
}
