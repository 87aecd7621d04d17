// This file wires FIFO and causal broadcast into the node.

package node

import (
	"cmp"
	"context"
	"path/filepath"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// maxBroadcastFrom bounds BroadcastConfig.From. With no more authors than an event can have causes, a causal send cannot fail.
const maxBroadcastFrom = 256

// broadcastTopic holds the events of one topic.
type broadcastTopic struct {
	*live.Broadcaster
	consumers *Consumers
}

// makeBroadcasters creates one broadcaster per topic.
func (n *Node) makeBroadcasters() error {
	cfg := live.DefaultConfig()
	cfg.Retention = cmp.Or(n.cfg.Broadcast.Retention, cfg.Retention)
	for _, s := range n.cfg.Broadcast.From {
		id, err := peer.Decode(s)
		if err != nil {
			return err // unreachable after Validate
		}
		if _, err := replica.OwnerOf(id); err != nil {
			return NewError(CodeBadPeerID, err, "broadcast.from: "+err.Error(), "list the peer ids of p2pnode nodes")
		}
		cfg.From = append(cfg.From, id)
	}
	n.broadcasts = map[string]broadcastTopic{}
	for _, cfg.Topic = range n.cfg.Network.Topics {
		b, err := live.New(n.replica, cfg)
		if err != nil {
			return err
		}
		files := &consumerFiles{dir: filepath.Join(n.cfg.DataDir, consumersDir, cfg.Topic), where: "on topic " + cfg.Topic}
		n.broadcasts[cfg.Topic] = broadcastTopic{b, &Consumers{b, files}}
	}
	n.logConsumers = &consumerFiles{dir: filepath.Join(n.cfg.DataDir, consumersDir, logConsumersDir), where: "of the log", flags: " --order total"}
	return nil
}

func (n *Node) runBroadcasters(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, b := range n.broadcasts {
		g.Go(func() error { return b.Run(ctx) })
	}
	return g.Wait()
}

// Broadcaster returns the sender and receiver of the events on a state topic, or on the first configured topic for "". The error is a
// *replica.UnknownTopicError.
func (n *Node) Broadcaster(topic string) (*live.Broadcaster, error) {
	b := n.broadcasts[cmp.Or(topic, n.cfg.Network.Topics[0])].Broadcaster
	if b == nil {
		return nil, &replica.UnknownTopicError{Topic: topic}
	}
	return b, nil
}

func (v *validator) broadcast(c *BroadcastConfig) {
	if c.Retention != 0 {
		number(v, "broadcast.retention", c.Retention, live.MinRetention, live.MaxRetention)
	}
	v.peers("broadcast.from", c.From, maxBroadcastFrom)
}

// broadcast adds the metrics of all topics' events, summed.
func (m *metrics) broadcast(n *Node) {
	var sum live.Stats
	for _, b := range n.broadcasts {
		s := b.Stats()
		sum.Sent += s.Sent
		sum.Delivered += s.Delivered
		sum.Gaps += s.Gaps
		sum.Missing += s.Missing
		sum.Malformed += s.Malformed
		sum.Retained += s.Retained
		sum.Subscribers += s.Subscribers
	}
	m.counter("p2pnode_broadcast_sent_total", "Events sent by this node.", sum.Sent, "", "")
	m.counter("p2pnode_broadcast_delivered_total", "Events that became deliverable on this node, including its own.", sum.Delivered, "", "")
	m.counter("p2pnode_broadcast_gaps_total", "Gaps in the events that reached this node. A slow subscriber may see more.", sum.Gaps, "", "")
	m.counter("p2pnode_broadcast_missing_causes_total", "Causal events that were delivered without one of their causes.", sum.Missing, "", "")
	m.counter("p2pnode_broadcast_malformed_total", "Event segments of other nodes that were malformed and read as absent.", sum.Malformed, "", "")
	m.gauge("p2pnode_broadcast_retained", "Events that this node holds.", float64(sum.Retained), "", "")
	m.gauge("p2pnode_broadcast_subscribers", "Open subscriptions to events.", float64(sum.Subscribers), "", "")
}
