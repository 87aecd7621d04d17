// This file reports the state of the group.

package consensus

import (
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/node/consensus/internal/group"
)

// Values of Status.State. More may be added.
const (
	StateOff           = group.StateOff           // no voters are configured
	StateFounding      = group.StateFounding      // no group is known yet
	StateReady         = group.StateReady         // a leader is known
	StateNoLeader      = group.StateNoLeader      // an election is under way, or there is no majority
	StateReplaced      = group.StateReplaced      // see ErrReplaced
	StateRolledBack    = group.StateRolledBack    // see ErrRolledBack
	StateVotersUnknown = group.StateVotersUnknown // see ErrVotersUnknown
)

// Values of Status.Role and Voter.Role. More may be added.
const (
	RoleClient   = group.RoleClient   // not a voter
	RoleFounder  = group.RoleFounder  // a configured voter of a group that is not founded yet
	RoleLeader   = group.RoleLeader   // the voter that serves requests
	RoleFollower = group.RoleFollower // any other voter
	RoleLearner  = group.RoleLearner  // will vote once it has copied the log
	RoleFailed   = group.RoleFailed   // this node's voter has stopped; see Status.Failure
)

// Status is one node's view of the group. On a node that is not a voter it comes from gossip, and may be out of date.
type Status struct {
	State       string
	Role        string  // of this node
	Group       string  // the group's id in hexadecimal; "" if none is known
	Predecessor string  // the group that it was recovered from; "" if none
	Term        uint64  // the Raft term
	Leader      peer.ID // "" if none is known
	Voters      []Voter // sorted by ID; the configured ones while no group is known
	ListDiffers bool    // Config.Voters is not the list of the present voters
	Failure     error   // why this node's voter has stopped, until the node restarts; nil if it has not
	Pending     string  // why this node does not vote yet although it is a voter, for humans, such as "is catching up"; otherwise ""
	Index       uint64  // of the last log entry that this node has applied; 0 on a client
	Entries     uint64  // the number of applied entries that its log retains
}

// Voter is one member of the group.
type Voter struct {
	ID       peer.ID
	Name     string // "" if it is not known
	Role     string
	Liveness string // as replica.Member.Status; "" if the peer is not a known member
	Problem  string // why it does not count, for humans, such as "is unreachable"; "" if it counts
}

// Status returns this node's view of the group. It sends nothing and does not block.
func (c *Client) Status() Status {
	s := c.group.Status()
	status := Status{
		State: s.State, Role: s.Role, Group: s.Group.String(), Predecessor: s.Predecessor.String(), Term: s.Term, Leader: s.Leader,
		ListDiffers: s.ListDiffers, Failure: s.Failure, Pending: s.Pending, Index: s.Index, Entries: s.Entries,
	}
	for _, m := range s.Members {
		status.Voters = append(status.Voters, Voter{ID: m.ID, Name: m.Name, Role: m.Role, Liveness: m.Liveness, Problem: m.Problem})
	}
	return status
}

// Counters count events of the group on this node, since its start.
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
func (c *Client) Counters() Counters { return Counters(c.group.Counters()) }
