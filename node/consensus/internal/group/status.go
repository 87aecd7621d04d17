// This file reports the state of the group to operators.

package group

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// States of a group, as one node sees it.
const (
	StateOff           = "off"
	StateFounding      = "founding"
	StateReady         = "ready"
	StateNoLeader      = "no-leader"
	StateReplaced      = "replaced"
	StateRolledBack    = "rolled-back"
	StateVotersUnknown = "voters-unknown"
)

// Roles of a node.
const (
	RoleClient   = "client"
	RoleFounder  = "founder"
	RoleLeader   = "leader"
	RoleFollower = "follower"
	RoleLearner  = "learner"
	RoleFailed   = "failed"
)

// Status is a node's view of the group, with what is missing.
type Status struct {
	View
	State       string
	Role        string
	Failure     error  // why this node's voter has stopped
	Pending     string // why this node does not vote although it should, as the predicate of a sentence; "" otherwise
	Members     []MemberStatus
	ListDiffers bool   // the configured voters are not the present ones
	Index       uint64 // of the last entry that this node has applied; 0 unless it runs Raft or is outdated
	Entries     uint64 // applied entries that its log retains
}

// MemberStatus is one voter or learner, or one configured voter while there is no group.
type MemberStatus struct {
	Voter
	Role     string
	Liveness string // from the failure detector; "" if it does not know the peer
	Problem  string // why it does not count, for humans; "" if it does
}

type counters struct{ leaders, failovers, applied, writes, snapshots, noQuorum, malformed atomic.Uint64 }

// Counters count events since the start of the node.
type Counters struct {
	Leaders   uint64 // changes of the leader that this voter has seen
	Failovers uint64 // times that it gave up a leader because of the failure detector
	Applied   uint64 // log entries that it applied, including those that it replayed at its start
	Writes    uint64 // synced writes of its log
	Snapshots uint64 // compactions of its log
	NoQuorum  uint64 // requests of this node that found no leader
	Malformed uint64 // records and messages of peers that could not be decoded
}

// Counters returns the counters.
func (g *Group) Counters() Counters {
	c := &g.counters
	return Counters{c.leaders.Load(), c.failovers.Load(), c.applied.Load(), c.writes.Load(), c.snapshots.Load(), c.noQuorum.Load(), c.malformed.Load()}
}

// Status returns what this node knows. It sends nothing.
func (g *Group) Status() Status {
	g.mu.Lock()
	s, known, v := Status{View: g.view, Role: RoleClient}, g.known, g.voter
	cutOff := time.Since(g.route.failed) < detourTimeouts*g.cfg.ElectionTimeout
	g.mu.Unlock()
	if s.Pending, s.Index = known.pending, known.id.Applied; g.listed && known.seen == nil {
		s.Pending = "is starting"
	}
	s.Failure, s.ListDiffers = known.failure, !slices.Equal(s.Voters, g.cfg.Voters)
	switch {
	case !g.Configured():
		s.State = StateOff
	case errors.Is(known.fault, ErrReplaced):
		s.State = StateReplaced
	case errors.Is(known.fault, ErrRolledBack):
		s.State = StateRolledBack
	case errors.Is(known.fault, ErrVotersUnknown):
		s.State = StateVotersUnknown
	case known.accepted.Index == 0:
		s.State = StateFounding
	case s.Leader == "":
		s.State = StateNoLeader
	default:
		s.State = StateReady
	}
	for _, p := range s.Voters {
		m := g.member(p)
		status := MemberStatus{Voter: Voter{p, m.name}, Role: known.role(p, s.Leader), Liveness: m.status, Problem: known.problem(p, g.cfg.Voters)}
		if p != g.self && m.status == "" {
			status.Problem = "has not been seen in the network"
		} else if p != g.self && m.suspected() {
			status.Problem = "is unreachable"
		} else if p != g.self && p == s.Leader && cutOff {
			status.Problem = "did not answer this node's last request"
		} else if p == g.self && known.obstacle != "" && s.Leader == "" && known.accepted.Index == 0 {
			status.Problem = known.obstacle
		}
		if s.Members = append(s.Members, status); p == g.self {
			s.Role = status.Role
		}
	}
	if s.Failure != nil {
		s.Role = RoleFailed
	}
	if v != nil {
		s.Index, s.Entries = v.index.Load(), v.entries.Load()
	}
	return s
}

// whyPending returns Status.Pending. led is whether the records name a leader. A voter with an intact store is not pending while there
// is none, and neither is a founder, because the voters that they wait for may be started only after them.
func (s *supervisor) whyPending(led bool) string {
	seat, seated := s.accepted.find(s.id.Store)
	switch {
	case s.store == nil:
		return ""
	case s.accepted.Index == 0 && !s.id.Started && (s.looking() || s.seen[s.rival()].has(s.self)):
		return s.obstacle
	case s.active == nil && !s.accepted.has(s.self): // it was removed, or has not been added yet
		return ""
	case s.id.Outdated:
		return "has an old disk, and waits for a leader to take it back"
	case s.active == nil && !seated:
		return "has lost its store, and waits for a leader to take it back"
	case s.active == nil:
		return ""
	}
	status := s.active.status()
	own, known := status.roster.find(s.id.Store)
	if s.accepted.has(s.self) && (!seated || seat.Learner || !known || own.Learner || led && !status.caughtUp) {
		return "is catching up"
	}
	return ""
}

func (s supervisorState) role(p, leader peer.ID) string {
	seat, votes := s.accepted.seatOf(p, false)
	switch r, ok := s.seen[p]; {
	case s.accepted.Index == 0:
		return RoleFounder
	case p == leader:
		return RoleLeader
	case votes && (!ok || r.Store == seat.Store && !r.Outdated):
		return RoleFollower
	}
	return RoleLearner
}

// problem returns what p's record shows to be wrong with it, as the predicate of a sentence.
func (s supervisorState) problem(p peer.ID, configured []peer.ID) string {
	r, ok := s.seen[p]
	if !ok {
		return "publishes no store: check its consensus.voters, consensus.topic and health"
	}
	if s.accepted.Index == 0 {
		return s.foundingProblem(r, configured)
	}
	switch seat, seated := s.accepted.find(r.Store); {
	case r.Index > 0 && r.Group != s.accepted.group:
		return "is in another group"
	case !seated:
		return "has lost its store, and waits for a leader to take it back"
	case r.Outdated:
		return "has an old disk, and waits for a leader to take it back"
	case r.Term == 0:
		return "has stopped voting: see its health"
	case seat.Learner:
		return "is catching up"
	}
	return ""
}

func (s supervisorState) foundingProblem(r record, configured []peer.ID) string {
	if r.List != listHash(configured) {
		return "has a different list in consensus.voters"
	}
	if r.Group == (ID{}) {
		return ""
	}
	free := map[peer.ID]record{}
	for _, p := range configured {
		if other, ok := s.seen[p]; ok {
			other.Group = ID{}
			free[p] = other
		}
	}
	if id, ok := endorse(identity{Store: r.Store}, configured, free); ok && id.Group != r.Group {
		return "has endorsed a group with a store that no longer exists: run 'p2pnode consensus reset' there"
	}
	return ""
}
