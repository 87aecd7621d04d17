// This file holds the names, help texts and collection of the metrics.

package node

import (
	"cmp"
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/p2phost"
	"github.com/p2pnode/p2pnode/nonce"
)

// metricsTimeout limits how long Metrics waits for the replica.
const metricsTimeout = time.Second

// Metrics returns all metrics of this node. Those of the replicated state are omitted while the replica is not responding.
func (n *Node) Metrics() []Metric {
	m := metrics{
		{Name: "p2pnode_build_info", Help: "Always 1; the version is a label.", Kind: Gauge, Labels: map[string]string{"version": n.info.Version}, Value: 1},
		{Name: "p2pnode_start_time_seconds", Help: "Start time of the process, in Unix seconds.", Kind: Gauge, Value: float64(n.info.Started.UnixMilli()) / 1000},
		{Name: "p2pnode_peers", Help: "Connected libp2p peers.", Kind: Gauge, Value: float64(len(n.host.Network().Peers()))},
	}
	ready := 0.0
	select {
	case <-n.ready:
		ready = 1
	default:
	}
	m.gauge("p2pnode_ready", "1 once the node has published its own state.", ready, "", "")
	m.replica(n.replica.Counts())
	m = append(m, n.topics.metrics()...)
	m.discovery(n)
	m.coordinates(n)
	m.reachability(n.Reachability())
	m.refused(&n.refused)
	m.gossip(n.tracer.Counts())
	m.gauge("gossipsub_peers_ignored", "Peers that are ignored because they forwarded forged messages.", float64(n.ignoredPeers.Load()), "", "")
	m.queries(n.queries.Counters())
	m.handlers(n.Handlers())
	m.consensus(n.consensus)
	m.locks(n.consensus)
	if ready == 1 {
		m.state(n)
	}
	return m
}

type metrics []Metric

func (m *metrics) gauge(name, help string, v float64, label, value string) {
	m.add(Gauge, name, help, v, label, value)
}

func (m *metrics) counter(name, help string, v uint64, label, value string) {
	m.add(Counter, name, help, float64(v), label, value)
}

// labelled is a counter value together with its label value.
type labelled struct {
	label string
	n     uint64
}

// counters adds one counter per label value, all with the same name.
func (m *metrics) counters(name, help, label string, all []labelled) {
	for _, c := range all {
		m.counter(name, help, c.n, label, c.label)
	}
}

func (m *metrics) add(kind MetricKind, name, help string, v float64, label, value string) {
	metric := Metric{Name: name, Help: help, Kind: kind, Value: v}
	if label != "" {
		metric.Labels = map[string]string{label: value}
	}
	*m = append(*m, metric)
}

// replicaMetrics maps each counter of the replica to its metric name, label name and help text.
var replicaMetrics = map[string][3]string{
	replica.CountWrites:      {"p2pnode_state_writes_total", "result", "Writes to this node's own state."},
	replica.CountApplied:     {"p2pnode_state_applied_total", "path", "Remote updates applied, by the path they arrived on."},
	replica.CountDropped:     {"p2pnode_state_dropped_total", "reason", "Remote updates that were not applied."},
	replica.CountSync:        {"p2pnode_sync_sessions_total", "result", "Sync sessions."},
	replica.CountSyncBytes:   {"p2pnode_sync_bytes_total", "direction", "Bytes on sync streams."},
	replica.CountPull:        {"p2pnode_state_pulls_total", "result", "Pulls of an owner's state after a gap, and polls of a neighbour under load."},
	replica.CountBeat:        {"p2pnode_beats_total", "result", "Heartbeats received, and heartbeat streams refused."},
	replica.CountBeatBytes:   {"p2pnode_beat_bytes_total", "direction", "Bytes on heartbeat streams."},
	replica.CountAccusation:  {"p2pnode_accusations_total", "result", "Accusation lists published, refutations signed, and malformed lists received."},
	replica.CountProbe:       {"p2pnode_probes_total", "result", "Probes of silent members: direct dials, and indirect probes sent and served."},
	replica.CountPublish:     {"p2pnode_rumors_published_total", "result", "Rumors published."},
	replica.CountLagged:      {"p2pnode_events_dropped_total", "stream", "Events that slow watchers missed."},
	replica.CountTransition:  {"p2pnode_member_transitions_total", "to", "Changes of a member's status."},
	replica.CountStoreFailed: {"p2pnode_storage_errors_total", "state", "Writes to the state store that failed."},

	replica.CountKeep:         {"p2pnode_state_kept_total", "event", "Entries written to adopt the shared keys of dead or departed members."},
	replica.CountAccess:       {"p2pnode_access_total", "event", "Access control events: peers admitted and rejected, owners dropped, lists exchanged."},
	replica.CountEquivocation: {"p2pnode_equivocations_total", "result", "Members proved to have signed two conflicting histories."},
	replica.CountRecovery:     {"p2pnode_state_recovery_total", "result", "Own keys recovered from peers after the store lost them, and failed merges."},
	replica.CountForget:       {"p2pnode_members_forgotten_total", "event", "Retention events for members, including this node, that were offline for a long time."},
}

func (m *metrics) replica(counts []replica.Count) {
	conflict := 0.0
	for _, c := range counts {
		if c.Name == replica.CountIdentity {
			conflict = 1
			continue
		}
		as := replicaMetrics[c.Name]
		m.counter(as[0], as[2], c.N, as[1], c.Label)
		if c.Name == replica.CountLagged {
			(*m)[len(*m)-1].Labels["reason"] = "slow_reader"
		}
	}
	m.gauge("p2pnode_identity_conflict", "1 once another process has been detected using this node's identity.", conflict, "", "")
}

func (m *metrics) discovery(n *Node) {
	b := n.bootstrap.Counters()
	m.counters("p2pnode_bootstrap_dials_total", "Dials of bootstrap peers.", "result", []labelled{
		{"ok", b.OK}, {"refused", b.Refused}, {"timeout", b.Timeout}, {"id_mismatch", b.IDMismatch},
		{"security", b.Security}, {"dns", b.DNS}, {"other", b.Other},
	})
	d := n.discovery.Counters()
	m.counter("p2pnode_discovery_advertisements_total", "Records put into the DHT.", d.Advertisements, "", "")
	m.counter("p2pnode_discovery_advertisement_failures_total", "Records that could not be put into the DHT.", d.AdvertiseFailures, "", "")
	m.counter("p2pnode_discovery_lookups_total", "DHT lookups for nodes of this network.", d.Lookups, "", "")
	m.counter("p2pnode_discovery_lookup_failures_total", "DHT lookups that did not complete.", d.LookupFailures, "", "")
	m.counter("p2pnode_discovery_found_total", "Peers discovered with a dialable address.", d.Found, "", "")
	m.gauge("p2pnode_discovery_candidates", "Known peers that are candidates for dialling.", float64(d.Candidates), "", "")
	m.gauge("p2pnode_discovery_view", "Peers in the random sample of the network.", float64(d.View), "", "")
	m.gauge("p2pnode_discovery_neighbours", "Connected peers of this network.", float64(d.Neighbours), "", "")
	m.gauge("p2pnode_discovery_chosen", "Neighbours that this node selected itself.", float64(d.Chosen), "", "")
	m.counter("p2pnode_discovery_spared_total", "Connections closed because they were not needed.", d.Spared, "", "")
	if !d.LastAdvertise.IsZero() {
		m.gauge("p2pnode_discovery_last_advertise_age_seconds", "Time since this node's record was last put into the DHT.",
			time.Since(d.LastAdvertise).Seconds(), "", "")
	}
	m.counters("p2pnode_discovery_exchanges_total", "Peer exchanges started by this node.", "result", []labelled{
		{"ok", d.Exchanges}, {"failed", d.ExchangesFailed}, {"malformed", d.ExchangesMalformed},
	})
	m.counters("p2pnode_discovery_served_total", "Peer exchanges requested by other nodes.", "result", []labelled{
		{"ok", d.Served}, {"refused", d.ServeRefused}, {"failed", d.ServeFailed},
	})
	m.counter("p2pnode_discovery_records_total", "Signed peer records received in peer exchanges.", d.RecordsTaken, "", "")
	m.counters("p2pnode_discovery_dropped_total", "Discovered peer information that was discarded.", "reason", []labelled{
		{"queue", d.Dropped.Queue}, {"address", d.Dropped.Address}, {"record", d.Dropped.Record}, {"room", d.Dropped.Room},
		{"pushes", d.Dropped.Pushes}, {"frame", d.Dropped.Frame},
	})
	m.counters("p2pnode_discovery_dials_total", "Dials of discovered peers.", "result", []labelled{
		{"ok", d.DialsOK}, {"refused", d.DialsRefused}, {"timeout", d.DialsTimeout}, {"other", d.DialsOther},
	})
	m.gauge("p2pnode_dht_routing_table", "Peers in the DHT routing table.", float64(d.RoutingTable), "", "")
	m.counter("p2pnode_dialbacks_refused_total", "Dial-back requests refused by the rate limit.", n.dialback.Refused(), "reason", "busy")
	m.counters("p2pnode_peers_refused_total", "Connections closed by this node.", "reason", []labelled{
		{"network_mismatch", n.networkFilter.Dropped()}, {"full", d.LetGo},
	})
}

func (m *metrics) reachability(r Reachability) {
	for _, status := range []string{ReachPublic, ReachPrivate, "unknown"} {
		is := 0.0
		if cmp.Or(r.Status, "unknown") == status {
			is = 1
		}
		m.gauge("p2pnode_reachability", "1 for this node's current reachability status, 0 for the others.", is, "status", status)
	}
	m.gauge("p2pnode_relay_places", "Relay reservations held by this node.", float64(len(r.Relays)), "", "")
}

func (m *metrics) refused(r *p2phost.Refusals) {
	m.counters("p2pnode_resources_refused_total", "Requests refused by the resource manager because a limit was reached.", "reason", []labelled{
		{"connections", r.Connections.Load()}, {"address", r.Addresses.Load()}, {"streams", r.Streams.Load()}, {"peer", r.Peers.Load()},
		{"protocol", r.Protocols.Load()}, {"service", r.Services.Load()}, {"memory", r.Memory.Load()},
	})
}

func (m *metrics) gossip(c p2phost.GossipCounts) {
	m.counter("gossipsub_messages_delivered_total", "Messages accepted.", c.Delivered, "", "")
	m.counter("gossipsub_messages_duplicate_total", "Duplicate messages received.", c.Duplicate, "", "")
	for _, why := range slices.Sorted(maps.Keys(c.Rejected)) {
		m.counter("gossipsub_messages_rejected_total", "Messages rejected or ignored.", c.Rejected[why], "reason", strings.ReplaceAll(why, " ", "_"))
	}
	m.counter("gossipsub_messages_undeliverable_total", "Messages dropped because the subscription queue was full.", c.Undeliverable, "reason", "queue_full")
	m.counter("gossipsub_rpc_dropped_total", "RPCs dropped because a peer's outbound queue was full.", c.DroppedRPC, "reason", "queue_full")
	m.counter("gossipsub_graft_total", "Peers added to a mesh.", c.Graft, "", "")
	m.counter("gossipsub_prune_total", "Peers removed from a mesh.", c.Prune, "", "")
}

func (m *metrics) work(all []*topicServices) {
	var tried, found, taken, surrendered, failures uint64
	refused := map[nonce.Reason]uint64{}
	rate := 0.0
	for _, s := range all {
		c := s.pool.Counters()
		tried, found, taken = tried+c.Tried, found+c.Found, taken+c.TakenOver
		surrendered, failures = surrendered+c.Surrendered, failures+c.PutFailures
		for reason, count := range c.Refused {
			refused[reason] += count
		}
		rate += s.pool.Rate()
	}
	m.counter("p2pnode_work_nonces_total", "Nonces tried by this node.", tried, "", "")
	m.counter("p2pnode_work_results_total", "Results found by this node.", found, "", "")
	m.counter("p2pnode_work_cells_taken_over_total", "Cells taken over from workers that died.", taken, "", "")
	m.counter("p2pnode_work_cells_surrendered_total", "Cells yielded to a worker with a higher-priority claim.", surrendered, "", "")
	m.counter("p2pnode_work_put_failures_total", "Writes of work state that failed and were retried.", failures, "", "")
	m.gauge("p2pnode_work_rate", "Nonces per second tried by this node over the last 10 s.", rate, "", "")
	for _, reason := range slices.Sorted(maps.Keys(refused)) {
		m.counter("p2pnode_work_refused_total", "Invalid work keys written by other nodes.", refused[reason], "reason", string(reason))
	}
}

func (m *metrics) state(n *Node) {
	ctx, cancel := context.WithTimeout(context.Background(), metricsTimeout)
	defer cancel()
	members, err := n.replica.Members(ctx)
	if err != nil {
		return
	}
	if offset := clockOffset(members); offset != nil {
		m.gauge("p2pnode_clock_offset_seconds", "How far this node's wall clock is ahead of the median of its neighbours'.", offset.Seconds(), "", "")
	}
	for _, member := range members { // only neighbours' clocks are known
		if member.ClockKnown && member.Status == "alive" {
			m.gauge("p2pnode_member_clock_offset_seconds", "How far a neighbour's wall clock is ahead of this node's.", member.Clock.Seconds(),
				"member", member.ID.String())
		}
	}
	if grace, err := n.replica.Grace(ctx); err == nil {
		m.gauge("p2pnode_grace_seconds", "Extra time allowed to peers before suspicion because this node is starved of CPU.", grace.Seconds(), "", "")
	}
	c := countMembers(members)
	for _, s := range []struct {
		status string
		n      int
	}{{"alive", c.Alive}, {"suspect", c.Suspect}, {"dead", c.Dead}, {"left", c.Left}} {
		m.gauge("p2pnode_members", "Members by status.", float64(s.n), "status", s.status)
	}
	for _, name := range append([]string{wire.Members}, n.Topics()...) {
		topic, err := n.replica.Topic(name)
		if err != nil {
			continue
		}
		d, err := topic.Digest(ctx)
		if err != nil {
			continue
		}
		m.gauge("p2pnode_state_fingerprint", "The first 48 bits of the topic's digest, as a number. It is equal on nodes that hold the same state.",
			float64(binary.BigEndian.Uint64(d.Fingerprint[:])>>16), "topic", name) // a float64 holds 48 bits exactly
		m.gauge("p2pnode_state_owners", "Owners whose state this node holds.", float64(d.Owners), "topic", name)
		m.gauge("p2pnode_state_keys", "Live entries of all owners.", float64(d.Keys), "topic", name)
		m.gauge("p2pnode_state_tombstones", "Tombstones of deleted entries.", float64(d.Tombstones), "topic", name)
		m.gauge("p2pnode_state_bytes", "Bytes of keys and values.", float64(d.Bytes), "topic", name)
		m.gauge("gossipsub_mesh_peers", "Peers in the mesh.", float64(n.tracer.Peers(replica.GossipTopic(n.cfg.Network.Name, name))), "topic", name)
	}
}
