// This file wires aggregates into the node.

package node

import (
	"cmp"
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/gossipstate/aggregate/live"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// aggregators holds the aggregator of each topic.
type aggregators map[string]*live.Aggregator

func (n *Node) makeAggregators() (err error) {
	n.aggregators = aggregators{}
	estimates := n.cfg.Profile != ProfileWAN || n.gate != nil // in an open wan network anybody could falsify them
	for _, topic := range n.cfg.Network.Topics {
		if n.aggregators[topic], err = live.New(n.replica, live.Config{Topic: topic, Estimates: estimates}); err != nil {
			return err
		}
	}
	return nil
}

func (all aggregators) run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, a := range all {
		g.Go(func() error { return a.Run(ctx) })
	}
	return g.Wait()
}

// flushGauges stores the deferred changes of gauges, so that they survive an orderly restart.
func (n *Node) flushGauges(ctx context.Context) {
	for topic, a := range n.aggregators {
		if err := ignoreShutdown(a.Flush(ctx)); err != nil {
			n.log.Warn("cannot store the latest changes of this node's gauges", "topic", topic, "error", err)
		}
	}
}

// Aggregator returns the gauges and aggregates of a state topic, or of the first configured topic for "". The error is a
// *replica.UnknownTopicError.
func (n *Node) Aggregator(topic string) (*live.Aggregator, error) {
	a := n.aggregators[cmp.Or(topic, n.cfg.Network.Topics[0])]
	if a == nil {
		return nil, &replica.UnknownTopicError{Topic: topic}
	}
	return a, nil
}

// aggregates adds the metrics of all topics' aggregators, summed.
func (m *metrics) aggregates(all aggregators) {
	var sum live.Stats
	for _, a := range all {
		s := a.Stats()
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
