// This file wires aggregates into the node.

package node

import (
	"context"

	"github.com/p2pnode/p2pnode/gossipstate/aggregate/live"
)

func (n *Node) makeAggregator(s *topicServices) (err error) {
	estimates := n.cfg.Profile != ProfileWAN || n.gate != nil // in an open wan network anybody could falsify them
	s.aggregator, err = live.New(n.replica, live.Config{Topic: s.name, Estimates: estimates})
	return err
}

// flushGauges stores the deferred changes of gauges, so that they survive an orderly restart.
func (n *Node) flushGauges(ctx context.Context) {
	for _, s := range n.topics.all() {
		if err := ignoreShutdown(s.aggregator.Flush(ctx)); err != nil {
			n.log.Warn("cannot store the latest changes of this node's gauges", "topic", s.name, "error", err)
		}
	}
}

// Aggregator returns the gauges and aggregates of a state topic, or of the first configured topic for "". The error is a
// *replica.UnknownTopicError.
func (n *Node) Aggregator(topic string) (*live.Aggregator, error) {
	s, err := n.services(topic)
	if err != nil {
		return nil, err
	}
	return s.aggregator, nil
}

// aggregates adds the metrics of all topics' aggregators, summed.
func (m *metrics) aggregates(all []*topicServices) {
	var sum live.Stats
	for _, topic := range all {
		s := topic.aggregator.Stats()
		sum.Published += s.Published
		sum.PublishFailed += s.PublishFailed
		sum.MalformedEntries += s.MalformedEntries
		sum.MalformedMessages += s.MalformedMessages
		sum.Sent += s.Sent
		sum.Received += s.Received
		sum.Gauges += s.Gauges
	}
	m.gauge("p2pnode_aggregate_gauges", "Gauges that this node reports.", float64(sum.Gauges), "", "")
	m.counters("p2pnode_aggregate_publications_total", "Writes of this node's gauges to the replicated state.", "result", []labelled{
		{"ok", sum.Published}, {"failed", sum.PublishFailed},
	})
	m.counters("p2pnode_aggregate_messages_total", "Push-sum messages.", "direction", []labelled{{"in", sum.Received}, {"out", sum.Sent}})
	m.counters("p2pnode_aggregate_malformed_total", "Gauge entries and push-sum messages that were malformed and ignored.", "kind", []labelled{
		{"entry", sum.MalformedEntries}, {"message", sum.MalformedMessages},
	})
}
