// This file keeps a store that has lost writes, as after a restore from a snapshot, from undoing what the group has committed.

package group

import (
	"errors"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// commitTicks is the least time between two commit positions in a voter's record. Each costs a write that all nodes receive (guess).
const commitTicks = 5

// errLostWrites means that the store may lack entries or votes that it has acknowledged.
var errLostWrites = errors.New("the store has lost acknowledged entries")

// position identifies a log entry by its Raft index and term.
type position struct{ Index, Term uint64 }

// evidence is what gossip shows about the group of this node's store. The supervisor replaces it, and the voter reads it.
type evidence struct {
	group     ID
	committed position // the newest entry that any voter has published as committed
	former    record   // see supervisor.former
	follows   bool     // see supervisorState.follows
	inherited uint64   // the store that was on the disk when this process started; 0 if none was
}

func (s *supervisor) gatherEvidence() {
	e := evidence{group: s.id.Group, former: s.former, follows: s.follows, inherited: s.inherited}
	if was := s.evidence.Load(); was.group == e.group {
		e.committed = was.committed
	}
	records := []record{s.former}
	for _, p := range s.accepted.trusted(s.cfg.Voters) {
		records = append(records, s.seen[p])
	}
	for _, r := range records {
		if r.Group == e.group && r.Commit.Index > e.committed.Index {
			e.committed = r.Commit
		}
	}
	s.evidence.Store(&e)
}

// checkStore returns errLostWrites if the process has been reverted, if the disk is known to be old, if the store is behind its own
// published record, or if this voter was elected although it lacks a committed entry.
func (v *voter) checkStore() error {
	e := v.evidence.Load()
	last, _ := v.memory.LastIndex()
	switch term := v.hard.GetTerm(); {
	case v.replica.Reverts() > v.reverts:
	case e.inherited == v.id.Store && v.replica.RolledBack():
	case e.former.Store == v.id.Store && (e.former.Commit.Index > last || e.former.Term > term):
	case e.committed.Index > last && e.committed.Term <= term && v.leads():
	default:
		return nil
	}
	return errLostWrites
}

// unelectable reports whether m asks for a vote for a candidate that lacks a committed entry. Such a candidate can win only with the
// vote of a store that has lost writes.
func (v *voter) unelectable(m *raftpb.Message) bool {
	committed := v.evidence.Load().committed
	return (m.GetType() == raftpb.MsgPreVote || m.GetType() == raftpb.MsgVote) && (m.GetIndex() < committed.Index || m.GetLogTerm() < committed.Term)
}

// progress is a voter's position in the log, which it publishes to other nodes.
type progress struct {
	commit   position  // for its record
	since    time.Time // when commit last changed
	target   uint64    // the highest commit index that a leader has sent
	caughtUp bool      // at some time in this process it had applied everything that it knew to be committed
}

func (v *voter) updateProgress(status raft.BasicStatus) {
	p := &v.progress
	if v.appliedTerm > 0 && p.commit.Index != v.live.applied && time.Since(p.since) >= commitTicks*v.tick() {
		p.commit, p.since = position{v.live.applied, v.appliedTerm}, time.Now()
	}
	current := status.Lead != raft.None && v.appliedTerm == status.GetTerm() || status.GetTerm() == 1 // term 1 is that of the founding
	p.caughtUp = p.caughtUp || current && v.live.applied >= max(p.target, v.evidence.Load().committed.Index)
}

// outdate stops the voter for good. The log stays until a leader invites this node, because it may be the best one that is left.
func (s *supervisor) outdate() {
	id := s.id
	id.Retired, id.Outdated, id.Applied = true, true, s.active.index.Load()
	if s.become(id, change{}) {
		s.log.Warn("this voter's disk is older than what it had acknowledged; it votes again once it has copied the log from a leader")
	}
}
