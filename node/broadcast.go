// This file wires FIFO and causal broadcast into the node.

package node

import (
	"cmp"
	"path/filepath"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// sendersDir is the directory in the data directory that holds the live.Config.TraceFile of each topic.
const sendersDir = "event-senders"

func (n *Node) makeBroadcaster(topic *topicServices) error {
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
	cfg.Topic, cfg.Logger = topic.name, n.log
	cfg.Trusted = n.cfg.Profile != ProfileWAN || n.gate != nil
	if !n.cfg.inMemory() {
		cfg.TraceFile = filepath.Join(n.cfg.DataDir, sendersDir, cfg.Topic+".json")
	}
	b, err := live.New(n.replica, cfg)
	files := &consumerFiles{dir: filepath.Join(n.cfg.DataDir, consumersDir, cfg.Topic), where: "on topic " + cfg.Topic}
	topic.broadcaster, topic.consumers = b, &Consumers{b, files}
	return err
}

// Broadcaster returns the sender and receiver of the events on a state topic, or on the first configured topic for "". The error is a
// *replica.UnknownTopicError.
func (n *Node) Broadcaster(topic string) (*live.Broadcaster, error) {
	s, err := n.services(topic)
	if err != nil {
		return nil, err
	}
	return s.broadcaster, nil
}

// broadcast adds the metrics of all topics' events, summed.
func (m *metrics) broadcast(all []*topicServices) {
	var sum live.Stats
	for _, topic := range all {
		s := topic.broadcaster.Stats()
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
