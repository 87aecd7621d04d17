// Package voters runs and reports on the consensus group, its locks and its log.
package voters

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/p2pnode/p2pnode/node/consensus"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// Feature runs client. It reports nothing if no voters are configured.
func Feature(client *consensus.Client) feature.Feature {
	return feature.Feature{
		Run:   client.Run,
		Leave: func(ctx context.Context) { client.StepDown(ctx) },
		Report: func(_ context.Context, r *feature.Report) error {
			s := client.Status()
			r.AddProblems(consensusProblems(s)...)
			r.Add(consensusChecks(s)...)
			return nil
		},
		Ready: func(_ context.Context, r *feature.Report) error { r.Add(voterChecks(client.Status())...); return nil },
		Metrics: func(_ context.Context, m *feature.Metrics) {
			if client.Status().State != consensus.StateOff {
				consensusMetrics(m, client)
				locksMetrics(m, client)
			}
		},
	}
}

// consensusChecks returns the health check of the group, or nil if no voters are configured.
func consensusChecks(s consensus.Status) []feature.Check {
	if s.State == consensus.StateOff {
		return nil
	}
	c := feature.Check{Name: "consensus", Status: feature.CheckOK, Detail: fmt.Sprintf("%s; the group has a leader and %d voters", s.Role, len(s.Voters))}
	if problems := consensusProblems(s); len(problems) > 0 {
		c = problems[0].Check(c.Name)
		for _, p := range problems[1:] {
			c.Lines = append(c.Lines, p.Detail)
		}
	}
	return []feature.Check{c}
}

// voterChecks returns a failed readiness check while this node is a voter that does not vote yet, and otherwise nil. A rolling update
// must not go on to the next voter meanwhile.
func voterChecks(s consensus.Status) []feature.Check {
	if s.Pending == "" {
		return nil
	}
	return []feature.Check{pendingProblem(s).Check("consensus")}
}

func pendingProblem(s consensus.Status) feature.Problem {
	p := feature.Fail("voter-pending", "this node does not vote yet: it "+s.Pending,
		"wait, and stop no other voter")
	if s.State != consensus.StateReady {
		p.Hint = "p2pnode errors voter-pending"
	}
	return p
}

// consensusProblems returns what is wrong with the group, most severe first. Only a problem of this node's own voter is an error,
// because the rest of the node works without the group.
func consensusProblems(s consensus.Status) (all []feature.Problem) {
	const look = "p2pnode consensus status"
	if s.Failure != nil {
		all = append(all, feature.Fail("voter-failed", "this node's voter has stopped: "+s.Failure.Error(),
			"fix the cause and restart the node; if consensus.db is damaged, run 'p2pnode consensus reset'"))
	}
	if s.Pending != "" {
		all = append(all, pendingProblem(s))
	}
	var missing, ids []string
	for _, v := range s.Voters {
		if ids = append(ids, strconv.Quote(v.ID.String())); v.Problem != "" {
			missing = append(missing, cmp.Or(v.Name, v.ID.String())+" "+v.Problem)
		}
	}
	warn := func(code, detail, hint string) {
		all = append(all, feature.Warn(code, detail, hint))
	}
	because := func(what string) string { return strings.Join(append([]string{what}, missing...), "; ") }
	switch {
	case s.State == consensus.StateReplaced:
		warn("consensus-replaced", consensus.ErrReplaced.Error(), "p2pnode errors consensus-replaced")
	case s.State == consensus.StateRolledBack:
		warn("consensus-rolled-back", consensus.ErrRolledBack.Error(), "p2pnode errors consensus-rolled-back")
	case s.State == consensus.StateVotersUnknown:
		warn("voters-unknown", consensus.ErrVotersUnknown.Error(), "p2pnode errors voters-unknown")
	case s.State == consensus.StateFounding:
		warn("no-quorum", because("the consensus group is not founded yet"), look)
	case s.State == consensus.StateNoLeader:
		warn("no-quorum", because("the consensus group has no leader"), look)
	case len(missing) > 0:
		warn("voter-missing", because("the consensus group has a leader, but tolerates fewer failures"), look)
	}
	if s.ListDiffers {
		warn("voters-differ", "consensus.voters is not the list of the present voters", "set consensus.voters = ["+strings.Join(ids, ", ")+"]")
	}
	return all
}

// consensusMetrics adds the metrics of the group.
func consensusMetrics(m *feature.Metrics, client *consensus.Client) {
	s, c := client.Status(), client.Counters()
	missing := 0.0
	for _, v := range s.Voters {
		missing += feature.Bit(v.Problem != "")
	}
	m.Gauge("p2pnode_consensus_has_leader", "1 while this node knows a leader of the consensus group.", feature.Bit(s.State == consensus.StateReady), "", "")
	m.Gauge("p2pnode_consensus_is_leader", "1 while this node leads the consensus group.", feature.Bit(s.Role == consensus.RoleLeader), "", "")
	m.Gauge("p2pnode_consensus_voter_failed", "1 once this node's voter has stopped because of an error.", feature.Bit(s.Failure != nil), "", "")
	m.Gauge("p2pnode_consensus_term", "The newest Raft term that this node knows.", float64(s.Term), "", "")
	m.Gauge("p2pnode_consensus_voters", "Voters and learners of the consensus group.", float64(len(s.Voters)), "", "")
	m.Gauge("p2pnode_consensus_voters_missing", "Voters that are unreachable or do not vote.", missing, "", "")
	m.Gauge("p2pnode_consensus_log_entries", "Applied entries that this voter's log retains.", float64(s.Entries), "", "")
	m.Counter("p2pnode_consensus_leader_changes_total", "Changes of the leader that this voter has seen.", c.Leaders, "", "")
	m.Counter("p2pnode_consensus_failovers_total", "Times that this voter gave up a leader because of the failure detector.", c.Failovers, "", "")
	m.Counter("p2pnode_consensus_applied_total", "Log entries that this voter has applied, including those replayed at its start.", c.Applied, "", "")
	m.Counter("p2pnode_consensus_log_writes_total", "Synced writes of this voter's log.", c.Writes, "", "")
	m.Counter("p2pnode_consensus_snapshots_total", "Compactions of this voter's log.", c.Snapshots, "", "")
	m.Counter("p2pnode_consensus_no_quorum_total", "Requests of this node that found no leader.", c.NoQuorum, "", "")
	m.Counter("p2pnode_consensus_malformed_total", "Voter records and Raft messages of other nodes that were malformed.", c.Malformed, "", "")
}

// locksMetrics adds the metrics of locks and the log.
func locksMetrics(m *feature.Metrics, client *consensus.Client) {
	u := client.Usage()
	m.Gauge("p2pnode_locks_held", "Locks that are held, as published by the voters.", float64(u.Locks), "", "")
	m.Gauge("p2pnode_locks_sessions", "Open sessions; 0 unless this node is a voter.", float64(u.Sessions), "", "")
	m.Counter("p2pnode_locks_expired_total", "Sessions that this node has expired as the leader.", u.Expired, "", "")
	m.Gauge("p2pnode_log_last_record", "Number of the last record of the total-order log that this node knows of.", float64(u.Last.Seq), "", "")
	m.Counter("p2pnode_log_appended_total", "Records that this node has added to the total-order log.", u.Appended, "", "")
	m.Counter("p2pnode_log_batches_total", "Batches in which this node has sent records.", u.Batches, "", "")
	m.Counter("p2pnode_log_fetches_total", "Requests to voters for records that gossip did not bring.", u.Fetches, "", "")
	m.Counter("p2pnode_log_malformed_total", "Malformed requests, replies and published values of locks and the log.", u.Malformed, "", "")
}
