// This file reports the reachability of a node.

package nat

import (
	"cmp"
	"context"
	"time"

	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// Feature runs r for a node that started at the given time. If r is nil, it only reports that the reachability is unknown.
func (r *Manager) Feature(started time.Time) feature.Feature {
	f := feature.Feature{
		Report: func(_ context.Context, report *feature.Report) error {
			report.AddProblems(reachProblems(r.Reachability(), time.Since(started))...)
			return nil
		},
		Metrics: func(_ context.Context, m *feature.Metrics) { reachabilityMetrics(m, r.Reachability()) },
	}
	if r != nil {
		f.Run = r.Run
	}
	return f
}

// reachProblems warns if peers cannot connect to this node, directly or through a relay.
func reachProblems(r Reachability, uptime time.Duration) []feature.Problem {
	if r.Status != Private || len(r.Relays)+len(r.Reachable) > 0 || uptime < RelaySettleTime {
		return nil
	}
	return []feature.Problem{feature.Warn("inbound-blocked", "peers cannot connect to this node, and it has no relay reservation",
		"p2pnode netcheck")}
}

func reachabilityMetrics(m *feature.Metrics, r Reachability) {
	for _, status := range []string{Public, Private, "unknown"} {
		is := feature.Bit(cmp.Or(r.Status, "unknown") == status)
		m.Gauge("p2pnode_reachability", "1 for this node's current reachability status, 0 for the others.", is, "status", status)
	}
	m.Gauge("p2pnode_relay_places", "Relay reservations held by this node.", float64(len(r.Relays)), "", "")
}
