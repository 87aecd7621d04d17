// Package contact decides, for each topic of a node, whether the node's copy can stand for the network's.
//
// A topic is synced once the node has fetched it from a holder that has the topic's state, or has met every holder that
// could have it. A synced topic is current unless the node has lost most of the other members to silence, is not
// heard by its neighbours, has no path to most of the topic's live holders, or lacks state that it has refused.
//
// The package is pure: it has no goroutines, clock or I/O.
package contact

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// State is how a node's copy of a topic relates to the network. The values are those of wire.SyncSummary.Contact.
type State uint32

// The states.
const (
	Unknown     State = iota // of a peer that does not report its state
	Current                  // it has synced, and receives changes
	Syncing                  // it has the copy of an earlier process, and has not synced it yet
	Empty                    // like Syncing, but it has never had the topic's state
	CutOff                   // it has synced, but may be missing changes
	NotAdmitted              // the network refuses it
	Withholding              // only in a hello of release 0.9: it is current, but takes some copies to be too large for the initiator
)

// Member is another member, as this node sees it.
type Member struct {
	ID         wire.ID
	Generation wire.Generation
	Status     liveness.Status
	Since      time.Time // when it entered Status
	Heard      time.Time // its latest proof of life
	Neighbour  bool      // it sends beats directly to this node
	Refuses    bool      // its host refuses connections to its port, so it is down rather than out of reach
	Unproven   bool      // it is a new identity in an untrusted network, of which an attacker can make any number
}

func (m *Member) gone() bool { return m.Status == liveness.Dead || m.Status == liveness.Left }

// silent reports whether m may be running on the other side of a partition.
func (m *Member) silent() bool {
	return (m.Status == liveness.Suspect || m.Status == liveness.Dead) && !m.Refuses
}

// View is what the node knows at one moment.
type View struct {
	Now          time.Time
	Admitted     bool
	Undecided    bool // it is not admitted, but neither a peer nor an access list has said so
	Follower     bool
	Open         bool     // anyone can join and vanish, so a silent majority proves little
	ExpectsPeers bool     // the node has reason to think that there are members other than those that it knows
	Unheard      bool     // no neighbour acknowledges what this node sends
	Members      []Member // without this node
	Topics       []string // wire.Members is first
	// Holds reports whether a member holds a topic, or may hold it.
	Holds func(member wire.ID, topic string) bool
	// Unreachable lists, by topic, the live holders to which no chain of holders leads.
	Unreachable map[string][]wire.ID
	// Incomplete lists the topics on which the node lacks state that it cannot hold.
	Incomplete []string
	// Unreviewed lists the topics on which it has missed tombstones, and shows values that may have been deleted.
	Unreviewed []string
	// MaxAge is how old Result.AsOf may be while a topic is current.
	MaxAge time.Duration
}

// Result is the decision on one topic.
type Result struct {
	State   State
	Last    time.Time // the latest proof of life of another holder; zero if there is none
	Missing []wire.ID // the holders whose absence is the reason for State
	Fetch   []wire.ID // the live holders with which a sync may improve State
	Source  wire.ID   // the member through which a follower is current
	AsOf    time.Time // of a follower or reader: it has all that a current member had at this time; zero if it never had

	Incomplete bool // View.Incomplete is the only reason why State is not Current
	Behind     bool // the age of AsOf is the only reason
}

// LacksSource reports whether a sync with another member may improve a follower's state.
func (r Result) LacksSource() bool { return r.State != Current && !r.Incomplete && !r.Behind }

// Memory is what a node stores for its next process. All lists are sorted.
type Memory struct {
	Held   []string  // the topics whose state the store has had
	Behind []string  // those of Held that were waiting for a holder that is gone, or were incomplete
	Lost   []wire.ID // the dead members that still count towards a partition
}

// Equal reports whether m and other hold the same lists.
func (m Memory) Equal(other Memory) bool {
	return slices.Equal(m.Held, other.Held) && slices.Equal(m.Behind, other.Behind) && slices.Equal(m.Lost, other.Lost)
}
