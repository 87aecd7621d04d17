// This file wires the consensus group into the node: its configuration, health and metrics.

package node

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/node/consensus"
	"github.com/p2pnode/p2pnode/node/internal/p2phost"
)

// voterConnections is the number of inbound connections that a voter accepts beyond the usual limit, for its clients (guess).
const voterConnections = 256

// Consensus returns the node's access to the voter group, which provides locks and the total-order log. It is never nil: without
// consensus.voters, its requests fail with consensus.ErrNotConfigured.
func (n *Node) Consensus() *consensus.Client { return n.consensus }

func (n *Node) makeConsensus() (err error) {
	c, cfg := &n.cfg.Consensus, consensus.DefaultConfig()
	cfg.Voters, cfg.Clients, cfg.AnyClient = decodePeers(c.Voters), decodePeers(c.Clients), n.cfg.Profile == ProfileLocal
	cfg.Topic, cfg.Dir, cfg.Logger = c.Topic, n.cfg.DataDir, n.log
	cfg.TrustMembers = n.cfg.Profile != ProfileWAN
	cfg.ElectionTimeout = cmp.Or(c.ElectionTimeout, cfg.ElectionTimeout)
	if n.consensus, err = consensus.New(n.replica, cfg); err != nil {
		return NewError(CodeBadConfig, err, "consensus.voters: "+err.Error(), "list the peer ids of p2pnode nodes")
	}
	return nil
}

// decodePeers decodes ids that have passed validation.
func decodePeers(ids []string) (peers []peer.ID) {
	for _, s := range ids {
		if id, err := peer.Decode(s); err == nil {
			peers = append(peers, id)
		}
	}
	return peers
}

// consensusResources returns what the resource manager must allow for requests to the voters, which can wait for a long time.
func (n *Node) consensusResources(self peer.ID) (extra []p2phost.Allowance) {
	voters := decodePeers(n.cfg.Consensus.Voters)
	if len(voters) == 0 {
		return nil
	}
	a := p2phost.Allowance{Protocol: consensus.ProtocolID(n.cfg.Network.Name)}
	if slices.Contains(voters, self) {
		a.Connections = voterConnections
	}
	return []p2phost.Allowance{a}
}

func (v *validator) consensus(c *ConsensusConfig, topics []string) {
	for i, id := range c.Voters {
		v.require(!slices.Contains(c.Voters[:i], id), "consensus.voters", strconv.Quote(id), "is listed twice")
	}
	v.require(c.Topic == "" || slices.Contains(topics, c.Topic), "consensus.topic", strconv.Quote(c.Topic), "must be one of network.topics")
}

// consensusChecks returns the health check of the group, or nil if no voters are configured.
func consensusChecks(s consensus.Status) []Check {
	if s.State == consensus.StateOff {
		return nil
	}
	c := Check{Name: "consensus", Status: CheckOK, Detail: fmt.Sprintf("%s; the group has a leader and %d voters", s.Role, len(s.Voters))}
	if problems := consensusProblems(s); len(problems) > 0 {
		worst := checksOf(problems[:1])[0]
		c.Status, c.Detail, c.Hint = worst.Status, worst.Detail, worst.Hint
		for _, p := range problems[1:] {
			c.Lines = append(c.Lines, p.Detail)
		}
	}
	return []Check{c}
}

// voterChecks returns a failed readiness check while this node is a voter that does not vote yet, and otherwise nil. A rolling update
// must not go on to the next voter meanwhile.
func voterChecks(s consensus.Status) []Check {
	if s.Pending == "" {
		return nil
	}
	p := pendingProblem(s)
	return []Check{{Name: "consensus", Status: CheckFail, Detail: p.Detail, Hint: p.Hint}}
}

func pendingProblem(s consensus.Status) Problem {
	p := Problem{Level: "error", Code: CodeVoterPending, Detail: "this node does not vote yet: it " + s.Pending, Hint: "wait, and stop no other voter"}
	if s.State != consensus.StateReady {
		p.Hint = "p2pnode errors " + CodeVoterPending
	}
	return p
}

// consensusProblems returns what is wrong with the group, most severe first. Only a problem of this node's own voter is an error,
// because the rest of the node works without the group.
func consensusProblems(s consensus.Status) (all []Problem) {
	const look = "p2pnode consensus status"
	if s.Failure != nil {
		all = append(all, Problem{
			Level: "error", Code: CodeVoterFailed, Detail: "this node's voter has stopped: " + s.Failure.Error(),
			Hint: "fix the cause and restart the node; if consensus.db is damaged, run 'p2pnode consensus reset'",
		})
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
		all = append(all, Problem{Level: "warn", Code: code, Detail: detail, Hint: hint})
	}
	because := func(what string) string { return strings.Join(append([]string{what}, missing...), "; ") }
	switch {
	case s.State == consensus.StateReplaced:
		warn(CodeConsensusReplaced, consensus.ErrReplaced.Error(), "p2pnode errors "+CodeConsensusReplaced)
	case s.State == consensus.StateRolledBack:
		warn(CodeConsensusRolledBack, consensus.ErrRolledBack.Error(), "p2pnode errors "+CodeConsensusRolledBack)
	case s.State == consensus.StateVotersUnknown:
		warn(CodeVotersUnknown, consensus.ErrVotersUnknown.Error(), "p2pnode errors "+CodeVotersUnknown)
	case s.State == consensus.StateFounding:
		warn(CodeNoQuorum, because("the consensus group is not founded yet"), look)
	case s.State == consensus.StateNoLeader:
		warn(CodeNoQuorum, because("the consensus group has no leader"), look)
	case len(missing) > 0:
		warn(CodeVoterMissing, because("the consensus group has a leader, but tolerates fewer failures"), look)
	}
	if s.ListDiffers {
		warn(CodeVotersDiffer, "consensus.voters is not the list of the present voters", "set consensus.voters = ["+strings.Join(ids, ", ")+"]")
	}
	return all
}

// consensus adds the metrics of the group, unless no voters are configured.
func (m *metrics) consensus(client *consensus.Client) {
	s, c := client.Status(), client.Counters()
	if s.State == consensus.StateOff {
		return
	}
	one := func(is bool) float64 {
		if is {
			return 1
		}
		return 0
	}
	missing := 0.0
	for _, v := range s.Voters {
		missing += one(v.Problem != "")
	}
	m.gauge("p2pnode_consensus_has_leader", "1 while this node knows a leader of the consensus group.", one(s.State == consensus.StateReady), "", "")
	m.gauge("p2pnode_consensus_is_leader", "1 while this node leads the consensus group.", one(s.Role == consensus.RoleLeader), "", "")
	m.gauge("p2pnode_consensus_voter_failed", "1 once this node's voter has stopped because of an error.", one(s.Failure != nil), "", "")
	m.gauge("p2pnode_consensus_term", "The newest Raft term that this node knows.", float64(s.Term), "", "")
	m.gauge("p2pnode_consensus_voters", "Voters and learners of the consensus group.", float64(len(s.Voters)), "", "")
	m.gauge("p2pnode_consensus_voters_missing", "Voters that are unreachable or do not vote.", missing, "", "")
	m.gauge("p2pnode_consensus_log_entries", "Applied entries that this voter's log retains.", float64(s.Entries), "", "")
	m.counter("p2pnode_consensus_leader_changes_total", "Leaders that this voter has seen take office.", c.Leaders, "", "")
	m.counter("p2pnode_consensus_failovers_total", "Times that this voter gave up a leader because of the failure detector.", c.Failovers, "", "")
	m.counter("p2pnode_consensus_applied_total", "Log entries that this voter has applied, including those replayed at its start.", c.Applied, "", "")
	m.counter("p2pnode_consensus_log_writes_total", "Synced writes of this voter's log.", c.Writes, "", "")
	m.counter("p2pnode_consensus_snapshots_total", "Compactions of this voter's log.", c.Snapshots, "", "")
	m.counter("p2pnode_consensus_no_quorum_total", "Requests of this node that found no leader.", c.NoQuorum, "", "")
	m.counter("p2pnode_consensus_malformed_total", "Voter records and Raft messages of other nodes that were malformed.", c.Malformed, "", "")
}
