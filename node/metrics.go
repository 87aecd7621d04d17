// This file collects the metrics.

package node

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// metricsTimeout limits how long Metrics waits for the replica.
const metricsTimeout = time.Second

// Metrics returns all metrics of this node. Those of the replicated state are omitted while the replica is not responding.
func (n *Node) Metrics() []Metric {
	all := n.featureMetrics()
	checks, problems := n.diagnose(context.Background())
	healthMetrics(&all, checks, problems)
	return all
}

// healthMetrics adds one series for each name of a check, and one for each code of a problem.
func healthMetrics(m *feature.Metrics, checks []Check, problems []feature.Problem) {
	worst, counts := map[string]int{}, map[string]int{}
	for _, c := range checks {
		worst[c.Name] = max(worst[c.Name], slices.Index([]string{CheckOK, CheckWarn, CheckFail}, c.Status))
	}
	for _, name := range slices.Sorted(maps.Keys(worst)) {
		m.Gauge("p2pnode_health_check", "The result of a health check: 0 ok, 1 warn, 2 fail. Some checks exist only during a fault.",
			float64(worst[name]), "check", name)
	}
	for _, p := range problems {
		counts[p.Code]++
	}
	for _, code := range slices.Sorted(maps.Keys(counts)) {
		m.Gauge("p2pnode_problems", "Problems that the node's status reports now.", float64(counts[code]), "code", code)
	}
}

func (n *Node) featureMetrics() feature.Metrics {
	ctx, cancel := context.WithTimeout(context.Background(), metricsTimeout)
	defer cancel()
	var all feature.Metrics
	for _, f := range n.features {
		if f.Metrics != nil {
			f.Metrics(ctx, &all)
		}
	}
	return all
}

// ownMetrics adds the metrics of the node as a whole, and those that combine several features.
func (n *Node) ownMetrics(ctx context.Context, m *feature.Metrics) {
	m.Gauge("p2pnode_build_info", "Always 1; the version is a label.", 1, "version", n.info.Version)
	m.Gauge("p2pnode_start_time_seconds", "Start time of the process, in Unix seconds.", float64(n.info.Started.UnixMilli())/1000, "", "")
	m.Gauge("p2pnode_peers", "Connected libp2p peers.", float64(len(n.host.Network().Peers())), "", "")
	m.Gauge("p2pnode_readers", "Connected readers and subscribers.", float64(n.gate.Readers()), "", "")
	m.Gauge("p2pnode_readers_limit", "The setting network.max_readers.", float64(n.cfg.Network.MaxReaders), "", "")
	m.Gauge("p2pnode_ready", "1 once the node has published its own state.", feature.Bit(feature.Closed(n.ready)), "", "")
	m.Counter("p2pnode_log_lines_dropped_total", "Log lines dropped because the log was not read in time.", n.logQueue.Dropped(), "", "")
	m.Counter("p2pnode_dialbacks_refused_total", "Dial-back requests refused by the rate limit.", n.dialback.Refused(), "reason", "busy")
	m.Counters("p2pnode_peers_refused_total", "Connections closed by this node.", "reason", feature.Counts{
		"network_mismatch": n.networkFilter.Dropped(), "full": n.discovery.Counters().LetGo,
	})
	if !feature.Closed(n.ready) {
		return
	}
	all, _ := n.topicStatus(ctx) // empty while the replica is not responding
	for _, d := range all {
		m.Gauge("p2pnode_state_fingerprint", "The first 48 bits of the topic's digest, as a number. It is equal on nodes that hold the same state.",
			float64(binary.BigEndian.Uint64(d.Fingerprint[:])>>16), "topic", d.Topic) // a float64 holds 48 bits exactly
		m.Gauge("p2pnode_state_owners", "Owners whose state this node holds.", float64(d.Owners), "topic", d.Topic)
		m.Gauge("p2pnode_state_keys", "Live entries of all owners.", float64(d.Keys), "topic", d.Topic)
		m.Gauge("p2pnode_state_tombstones", "Tombstones of deleted entries.", float64(d.Tombstones), "topic", d.Topic)
		m.Gauge("p2pnode_state_bytes", "Bytes of keys and values.", float64(d.Bytes), "topic", d.Topic)
		m.Gauge("gossipsub_mesh_peers", "Peers in the mesh.", float64(d.MeshPeers), "topic", d.Topic)
	}
}
