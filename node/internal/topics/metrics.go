// This file sums the metrics of the services over all topics.

package topics

import (
	"context"
	"maps"
	"slices"

	aggregatelive "github.com/p2pnode/p2pnode/gossipstate/aggregate/live"
	broadcastlive "github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/gossipstate/ring"
	ringlive "github.com/p2pnode/p2pnode/gossipstate/ring/live"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/nonce"
)

func (ts *Set) metrics(_ context.Context, m *feature.Metrics) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	*m = append(*m, serviceMetrics(ts.All()...)...)
	m.AddCounters(ts.retired)
}

func serviceMetrics(all ...*Services) (m feature.Metrics) {
	broadcastMetrics(&m, all)
	ringsMetrics(&m, all)
	aggregatesMetrics(&m, all)
	workMetrics(&m, all)
	return m
}

// broadcastMetrics adds the metrics of all topics' events, summed.
func broadcastMetrics(m *feature.Metrics, all []*Services) {
	var sum broadcastlive.Stats
	for _, topic := range all {
		s := topic.Broadcaster.Stats()
		sum.Sent += s.Sent
		sum.Delivered += s.Delivered
		sum.Gaps += s.Gaps
		sum.Missing += s.Missing
		sum.Malformed += s.Malformed
		sum.Retained += s.Retained
		sum.Subscribers += s.Subscribers
	}
	m.Counter("p2pnode_broadcast_sent_total", "Events sent by this node.", sum.Sent, "", "")
	m.Counter("p2pnode_broadcast_delivered_total", "Events that became deliverable on this node, including its own.", sum.Delivered, "", "")
	m.Counter("p2pnode_broadcast_gaps_total", "Gaps in the events that reached this node. A slow subscriber may see more.", sum.Gaps, "", "")
	m.Counter("p2pnode_broadcast_missing_causes_total", "Causal events that were delivered without one of their causes.", sum.Missing, "", "")
	m.Counter("p2pnode_broadcast_malformed_total", "Event segments of other nodes that were malformed and read as absent.", sum.Malformed, "", "")
	m.Gauge("p2pnode_broadcast_retained", "Events that this node holds.", float64(sum.Retained), "", "")
	m.Gauge("p2pnode_broadcast_subscribers", "Open subscriptions to events.", float64(sum.Subscribers), "", "")
}

// ringsMetrics adds the sums over all topics. No metric is labelled with a ring's name, because any peer can invent names.
func ringsMetrics(m *feature.Metrics, all []*Services) {
	var sum ringlive.Stats
	known := 0
	for _, topic := range all {
		s := topic.Rings.Stats()
		sum.Changes, sum.Malformed = sum.Changes+s.Changes, sum.Malformed+s.Malformed
		sum.Unconfirmed, sum.Failed = sum.Unconfirmed+s.Unconfirmed, sum.Failed+s.Failed
		known += len(topic.Rings.Names())
	}
	m.Gauge("p2pnode_rings", "Rings that have members.", float64(known), "", "")
	joined := ringStates(all)
	for s := ring.Joining; s <= ring.Drained; s++ {
		m.Gauge("p2pnode_ring_memberships", "Rings that this node is a member of, by its state in them.", float64(joined[s]), "state", s.String())
	}
	m.Counter("p2pnode_ring_changes_total", "Changes of a ring's fingerprint.", sum.Changes, "", "")
	m.Counter("p2pnode_ring_malformed_total", "Times that an invalid ring entry was read and ignored.", sum.Malformed, "", "")
	m.Counters("p2pnode_ring_handoff_problems_total", "Handoff steps that not all nodes confirmed in time, or that could not be written.", "reason",
		feature.Counts{"unconfirmed": sum.Unconfirmed, "write_failed": sum.Failed})
}

// ringStates counts this node's memberships by state.
func ringStates(all []*Services) map[ring.State]int {
	counts := map[ring.State]int{}
	for _, topic := range all {
		for _, state := range topic.Rings.Memberships() {
			counts[state]++
		}
	}
	return counts
}

// aggregatesMetrics adds the metrics of all topics' aggregators, summed.
func aggregatesMetrics(m *feature.Metrics, all []*Services) {
	var sum aggregatelive.Stats
	for _, topic := range all {
		s := topic.Aggregator.Stats()
		sum.Published += s.Published
		sum.PublishFailed += s.PublishFailed
		sum.MalformedEntries += s.MalformedEntries
		sum.MalformedMessages += s.MalformedMessages
		sum.Sent += s.Sent
		sum.Received += s.Received
		sum.Gauges += s.Gauges
	}
	m.Gauge("p2pnode_aggregate_gauges", "Gauges that this node reports.", float64(sum.Gauges), "", "")
	m.Counters("p2pnode_aggregate_publications_total", "Writes of this node's gauges to the replicated state.", "result", feature.Counts{
		"ok": sum.Published, "failed": sum.PublishFailed,
	})
	m.Counters("p2pnode_aggregate_messages_total", "Push-sum messages.", "direction", feature.Counts{"in": sum.Received, "out": sum.Sent})
	m.Counters("p2pnode_aggregate_malformed_total", "Gauge entries and push-sum messages that were malformed and ignored.", "kind", feature.Counts{
		"entry": sum.MalformedEntries, "message": sum.MalformedMessages,
	})
}

func workMetrics(m *feature.Metrics, all []*Services) {
	var tried, found, taken, surrendered, failures uint64
	refused := map[nonce.Reason]uint64{}
	rate := 0.0
	for _, s := range all {
		c := s.Pool.Counters()
		tried, found, taken = tried+c.Tried, found+c.Found, taken+c.TakenOver
		surrendered, failures = surrendered+c.Surrendered, failures+c.PutFailures
		for reason, count := range c.Refused {
			refused[reason] += count
		}
		rate += s.Pool.Rate()
	}
	m.Counter("p2pnode_work_nonces_total", "Nonces tried by this node.", tried, "", "")
	m.Counter("p2pnode_work_results_total", "Results found by this node.", found, "", "")
	m.Counter("p2pnode_work_cells_taken_over_total", "Cells taken over from workers that died.", taken, "", "")
	m.Counter("p2pnode_work_cells_surrendered_total", "Cells yielded to a worker with a higher-priority claim.", surrendered, "", "")
	m.Counter("p2pnode_work_put_failures_total", "Writes of work state that failed and were retried.", failures, "", "")
	m.Gauge("p2pnode_work_rate", "Nonces per second tried by this node over the last 10 s.", rate, "", "")
	for _, reason := range slices.Sorted(maps.Keys(refused)) {
		m.Counter("p2pnode_work_refused_total", "Invalid work keys written by other nodes.", refused[reason], "reason", string(reason))
	}
}
