// Package replication reports on the replicated state: keys at risk, split topics, the memory budget, quotas and recovery.
package replication

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// Feature reports what keeps state from being replicated.
func Feature(rep *replica.Replica) feature.Feature {
	return feature.Feature{
		Report: func(ctx context.Context, r *feature.Report) error {
			splits, splitsErr := rep.Splits(ctx)
			room, roomErr := rep.Room(ctx)
			recovery, err := rep.Recovery(ctx)
			all := slices.Concat(splitProblems(splits, r.Members), memoryProblems(room, r.Members), recoveryProblems(recovery, r.Members))
			all = append(all, mismatchProblems(recovery.Mismatching, r.Members)...)
			r.AddProblems(all...)
			r.Add(checksOf(all)...)
			return cmp.Or(splitsErr, roomErr, err)
		},
		Metrics: func(ctx context.Context, m *feature.Metrics) {
			countMetrics(m, rep.Counts())
			if feature.Closed(rep.Ready()) {
				roomMetrics(ctx, m, rep)
			}
		},
	}
}

// roomMetrics adds how full the memory budget, the quotas and the access list are.
func roomMetrics(ctx context.Context, m *feature.Metrics, rep *replica.Replica) {
	room, err := rep.Room(ctx)
	if err != nil {
		return
	}
	m.Gauge("p2pnode_state_memory_bytes", "Memory that the state of all owners takes.", float64(room.Used), "", "")
	m.Gauge("p2pnode_state_memory_limit_bytes", "The memory budget, state.max_memory.", float64(room.Limit), "", "")
	for _, q := range room.Quotas {
		m.Gauge("p2pnode_quota_used_ratio", "The used share of this node's entries or bytes on a topic, whichever is larger.",
			usedShare(q), "topic", q.Topic)
	}
	list, err := rep.Access(ctx)
	if err != nil || !list.Held {
		return
	}
	m.Gauge("p2pnode_access_list_rules", "Rules and invites in the access list.", float64(len(list.Rules)+len(list.Invites)), "", "")
	if list.Role == gossipstate.RoleAuthority {
		m.Gauge("p2pnode_access_list_used_ratio", "On an authority, the used share of the space for its access list.",
			usedShare(room.Members), "", "")
	}
}

func usedShare(q replica.Quota) float64 {
	return max(float64(q.Entries)/float64(q.Limits().Entries), float64(q.Bytes)/float64(q.Limits().Bytes))
}

// checkNames names the checks that appear only while there is a problem, by the code of the problem.
var checkNames = map[string]string{
	"state-full": "memory", "state-nearly-full": "memory", "state-refused": "replication", "quota-nearly-full": "quota",
	"recovery-blocked": "recovery", "topic-split": "topics", "state-mismatch": "integrity",
}

// checksOf returns one check for each problem.
func checksOf(problems []feature.Problem) (checks []feature.Check) {
	for _, p := range problems {
		checks = append(checks, p.Check(checkNames[p.Code]))
	}
	return checks
}

// memoryProblems reports problems with the memory budget, on this node and on other members, and with this node's quotas,
// most severe first.
func memoryProblems(room replica.Room, members []replica.Member) []feature.Problem {
	var all []feature.Problem
	const raise = "raise state.max_memory (in MiB) and restart the node, delete keys that are no longer needed, " +
		"or drop a dead member with its keys by 'p2pnode access forget'"
	usage := fmt.Sprintf("%s of %s used", feature.FormatBytes(uint64(room.Used)), feature.FormatBytes(uint64(room.Limit)))
	switch {
	case len(room.Refused) > 0:
		p := feature.Warn("state-full", fmt.Sprintf("state.max_memory is full (%s): this node refuses updates of %s", usage,
			feature.JoinLimited(room.Refused, func(id peer.ID) string { return feature.LabelOf(id, members) })),
			raise)
		if room.RefusesEstablished { // otherwise a flood of new identities could fail the health check of every node
			p.Level = "error"
		}
		all = append(all, p)
	case room.Used > room.Limit: // it does not limit this node's own writes
		all = append(all, feature.Warn("state-nearly-full", "state.max_memory is exceeded: "+usage, raise))
	case room.NearlyFull():
		all = append(all, feature.Warn("state-nearly-full", "state.max_memory is nearly full: "+usage, raise))
	}
	if len(room.RefusedBy) > 0 {
		all = append(all, feature.Warn("state-refused",
			"this node's writes are refused where state.max_memory is full: "+feature.JoinLimited(room.RefusedBy, func(m replica.FullMember) string {
				return fmt.Sprintf("%s (%s)", feature.Label(replica.Member{ID: m.ID, Name: m.Name}), feature.FormatBytes(m.Limit))
			}),
			"raise state.max_memory on those members, or delete keys that are no longer needed"))
	}
	for _, q := range room.Quotas {
		if q.NearlyFull() {
			all = append(all, quotaProblem(q))
		}
	}
	return all
}

// quotaProblem reports a quota that is nearly full.
func quotaProblem(q replica.Quota) feature.Problem {
	limits := q.Limits()
	return feature.Warn("quota-nearly-full", fmt.Sprintf("this node's quota on topic %s is nearly used up: %d of %d entries, %s of %s",
		q.Topic, q.Entries, limits.Entries, feature.FormatBytes(uint64(q.Bytes)), feature.FormatBytes(uint64(limits.Bytes))),
		"delete keys that are no longer needed, or write on other nodes or topics")
}

// mismatchProblems reports the owners whose state keeps failing verification.
func mismatchProblems(owners []peer.ID, members []replica.Member) []feature.Problem {
	if len(owners) == 0 {
		return nil
	}
	names := feature.JoinLimited(owners, func(id peer.ID) string { return feature.LabelOf(id, members) })
	return []feature.Problem{{
		Level: "error", Code: "state-mismatch",
		Detail: "this node lacks the keys of members whose state repeatedly arrives with entries that they have not signed: " + names,
		Hint:   "restart those members, which then load their state from disk; if that does not help, restart this node's neighbours",
	}}
}

// recoveryProblems reports writes of this node that its store has lost and that cannot be recovered from peers.
func recoveryProblems(r replica.Recovery, members []replica.Member) []feature.Problem {
	p := feature.Problem{Level: "error", Code: "recovery-blocked"}
	switch {
	case r.Blocked != nil:
		p.Detail = fmt.Sprintf("peers hold writes that this node's store has lost, and it cannot merge them: %v", r.Blocked)
		p.Hint = "delete keys that this node has written since it started, or free disk space; peers reject its new writes until then"
	case len(r.Holders) > 0:
		p.Level = "warn" // a peer's claim, which is not verified
		p.Detail = "writes that this node's store has lost are held by members that it cannot reach: " +
			feature.JoinLimited(r.Holders, func(id peer.ID) string { return feature.LabelOf(id, members) })
		p.Hint = "make sure this node can connect to those members, directly or through a relay; they reject its new writes until then"
	default:
		return nil
	}
	return []feature.Problem{p}
}

// splitProblems returns one problem for each topic that this node cannot replicate with all of its live holders.
func splitProblems(splits []replica.TopicSplit, members []replica.Member) (all []feature.Problem) {
	for _, s := range splits {
		p := feature.Warn("topic-split", fmt.Sprintf("topic %s is split: this node has no path to these live holders: %s", s.Topic,
			feature.JoinLimited(s.Unreachable, func(id peer.ID) string { return feature.LabelOf(id, members) })),
			"run a node that all of them can reach with --relay-service, or let it hold the topic; see p2pnode netcheck")
		if s.Established { // otherwise any new identity could fail the health check
			p.Level = "error"
		}
		all = append(all, p)
	}
	return all
}

// replicaMetrics maps each counter of the replica to its metric name, label name and help text.
var replicaMetrics = map[string][3]string{
	replica.CountWrites:      {"p2pnode_state_writes_total", "result", "Writes to this node's own state."},
	replica.CountApplied:     {"p2pnode_state_applied_total", "path", "Remote updates applied, by the path they arrived on."},
	replica.CountDropped:     {"p2pnode_state_dropped_total", "reason", "Remote updates that were not applied."},
	replica.CountSync:        {"p2pnode_sync_sessions_total", "result", "Sync sessions."},
	replica.CountSyncBytes:   {"p2pnode_sync_bytes_total", "direction", "Bytes on sync streams."},
	replica.CountPull:        {"p2pnode_state_pulls_total", "result", "Pulls of an owner's state after a gap."},
	replica.CountBeat:        {"p2pnode_beats_total", "result", "Heartbeats received, and heartbeat streams refused."},
	replica.CountBeatBytes:   {"p2pnode_beat_bytes_total", "direction", "Bytes on heartbeat streams."},
	replica.CountAccusation:  {"p2pnode_accusations_total", "result", "Accusation lists published, refutations signed, and malformed lists received."},
	replica.CountProbe:       {"p2pnode_probes_total", "result", "Probes of silent members: direct dials, and indirect probes sent and served."},
	replica.CountPublish:     {"p2pnode_rumors_published_total", "result", "Rumors published."},
	replica.CountPush:        {"p2pnode_pushes_total", "event", "Push frames (survey for those about members) and grafts sent, duplicates received, messages handed over to subscribers, and push streams that failed or were refused."},
	replica.CountPushBytes:   {"p2pnode_push_bytes_total", "direction", "Bytes on push streams."},
	replica.CountLagged:      {"p2pnode_events_dropped_total", "stream", "Events that slow watchers missed."},
	replica.CountTransition:  {"p2pnode_member_transitions_total", "to", "Changes of a member's status."},
	replica.CountStoreFailed: {"p2pnode_storage_errors_total", "state", "Writes to the state store that failed."},

	replica.CountReaders:     {"p2pnode_reader_events_total", "event", "Readers accepted, and refusals by limit."},
	replica.CountReaderBytes: {"p2pnode_reader_bytes_total", "direction", "Bytes of syncs and rumors for readers."},

	replica.CountKeep:         {"p2pnode_state_kept_total", "event", "Entries written to adopt the shared keys of dead or departed members."},
	replica.CountAccess:       {"p2pnode_access_total", "event", "Access control events: peers admitted and rejected, owners dropped, lists exchanged."},
	replica.CountEquivocation: {"p2pnode_equivocations_total", "result", "Members proved to have signed two conflicting histories."},
	replica.CountRecovery:     {"p2pnode_state_recovery_total", "result", "Own keys recovered from peers after the store lost them, and failed merges."},
	replica.CountForget:       {"p2pnode_members_forgotten_total", "event", "Retention events for members, including this node, that were offline for a long time."},
}

// alertCounts are exported as 0 before their first event, which increase() in the alert rules would otherwise miss.
var alertCounts = []replica.Count{
	{Name: replica.CountStoreFailed, Label: "own"},
	{Name: replica.CountStoreFailed, Label: "others"},
	{Name: replica.CountDropped, Label: "replica_full"},
	{Name: replica.CountTransition, Label: "dead"},
}

func countMetrics(m *feature.Metrics, counts []replica.Count) {
	for _, zero := range alertCounts {
		if !slices.ContainsFunc(counts, func(c replica.Count) bool { return c.Name == zero.Name && c.Label == zero.Label }) {
			counts = append(counts, zero)
		}
	}
	conflict := 0.0
	for _, c := range counts {
		if c.Name == replica.CountIdentity {
			conflict = 1
			continue
		}
		as := replicaMetrics[c.Name]
		m.Counter(as[0], as[2], c.N, as[1], c.Label)
		if c.Name == replica.CountLagged {
			(*m)[len(*m)-1].Labels["reason"] = "slow_reader"
		}
	}
	m.Gauge("p2pnode_identity_conflict", "1 once another process has been detected using this node's identity.", conflict, "", "")
}
