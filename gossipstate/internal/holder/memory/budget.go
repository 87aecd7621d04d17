// Package memory keeps the state of all owners within one budget. It decides which updates to reject, and which owners to evict.
//
// Anyone can create any number of owners, so those that have been seen alive for longer are preferred. A flood of new owners can
// fill the free memory, but cannot displace the owners that were there before it. The package is pure.
package memory

import (
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Config holds the settings of a Budget.
type Config struct {
	Limit       int           // bytes
	ForgetAfter time.Duration // as in liveness.Config
	Follower    bool          // the node evicts no owners
	Trusted     bool          // peers do not fill its memory on purpose
}

// Node gives a Budget read access to its node.
type Node struct {
	Self   wire.ID
	Table  *liveness.Table
	Access func() *gossipstate.Access // returns nil in a non-private network
	Pins   func(topic string) (bytes int)

	IsMember      func(owner wire.ID) bool
	Runs          func(peer wire.ID) bool  // it is connected, or a member that is not gone
	Silent        func(peer wire.ID) bool  // it is dead, but may be running out of reach
	Established   func(owner wire.ID) bool // it has priority over new owners
	Irreplaceable func(owner wire.ID) bool // shared keys would be lost with it
}

// Budget is the memory budget of one node. It changes no state itself, and is not safe for concurrent use.
type Budget struct {
	Config
	node   Node
	topics []*topic // members is first

	// Until backoffUntil, no eviction is tried for an owner that has lived for backoffLived or less.
	backoffLived time.Duration
	backoffUntil time.Time

	flood    flood
	rejected rejectedCopies             // copies that syncs do not request for now
	lacking  map[policy.Key]lackingCopy // copies that this node reports as lacking; at most maxRejected
	exceeded bool                       // lacking was not empty when it last grew or was pruned

	forgotten uint64 // number of forgotten owners at the last call of ShouldShrink
	shrunk    uint64 // the same number when it last returned true
}

type topic struct {
	Name  string
	State *gossipstate.State
	Items *reconcile.Items
}

// New returns a Budget without topics.
func New(cfg Config, node Node) *Budget {
	return &Budget{Config: cfg, node: node, rejected: rejectedCopies{}, lacking: map[policy.Key]lackingCopy{}}
}

// Join adds a topic, or replaces the one of that name. The first must be members. items has one item for each owner of state.
func (m *Budget) Join(name string, state *gossipstate.State, items *reconcile.Items) {
	m.topics = slices.DeleteFunc(m.topics, func(old *topic) bool { return old.Name == name })
	m.topics = append(m.topics, &topic{name, state, items})
}

// Leave forgets what the node lacks of a topic that it has emptied.
func (m *Budget) Leave(name string) {
	maps.DeleteFunc(m.lacking, func(key policy.Key, _ lackingCopy) bool { return key.Topic == name })
	clear(m.rejected) // they may fit now
}

func (m *Budget) topic(name string) *topic {
	return m.topics[slices.IndexFunc(m.topics, func(t *topic) bool { return t.Name == name })]
}

func (m *Budget) members() *topic { return m.topics[0] }

func (m *Budget) isAuthority(owner wire.ID) bool {
	list := m.node.Access()
	return list != nil && list.Authority(owner)
}

// Footprint estimates how much memory the copies and pins of all topics take, in bytes.
func (m *Budget) Footprint() int {
	sum := 0
	for _, tt := range m.topics {
		sum += tt.State.Footprint() + m.node.Pins(tt.Name)
	}
	return sum
}

// footprintAgainst returns the part of the footprint that limits updates on tt. Pins end only once the node holds all that a peer
// has on their topic and on members, so they must not keep those updates out.
func (m *Budget) footprintAgainst(tt *topic) int {
	if tt.Name != wire.Members && m.node.Pins(tt.Name) == 0 {
		return m.Footprint()
	}
	sum := 0
	for _, other := range m.topics {
		sum += other.State.Footprint()
	}
	return sum
}

// footprintOf returns one owner's part of the footprint.
func (m *Budget) footprintOf(owner gossipstate.ID) int {
	sum := 0
	for _, tt := range m.topics {
		if d, _, held := tt.State.Digest(owner); held {
			sum += gossipstate.Footprint(&d)
		}
	}
	return sum
}

// exemptFootprint returns the part of the footprint that the budget does not limit: that of this node and the authorities.
func (m *Budget) exemptFootprint() int {
	sum := m.footprintOf(m.node.Self)
	if m.node.Access() == nil {
		return sum
	}
	for _, id := range m.node.Access().Authorities() {
		if id != m.node.Self {
			sum += m.footprintOf(id)
		}
	}
	return sum
}

// Fits reports whether the update with digest d can be applied without any eviction.
func (m *Budget) Fits(name string, d *gossipstate.Digest) bool {
	tt := m.topic(name)
	return m.footprintAgainst(tt)+tt.State.Growth(d) <= m.Limit && !m.excludes(tt, d)
}

// excludes reports whether the copy with digest d is rejected regardless of its owner and of any eviction. The parts of
// a copy that exceeds the whole budget cannot be staged, so its transfer would never end.
func (m *Budget) excludes(tt *topic, d *gossipstate.Digest) bool {
	if tt.Name != wire.Members {
		return gossipstate.Footprint(d) > m.Limit
	}
	_, held := tt.State.Item(d.Owner)
	return !held && tt.Items.Len() >= wire.MaxOwners
}

// NearlyFull reports whether there is hardly any space for new owners.
func (m *Budget) NearlyFull() bool { return m.nearlyFull(m.footprintAgainst(m.members())) }

func (m *Budget) nearlyFull(used int) bool { return used > m.Limit-m.Limit/evictionFraction }

// Occupancy returns how full the node is, as far as that concerns new owners on a topic.
func (m *Budget) Occupancy(name string) policy.Occupancy {
	tt := m.topic(name)
	rejects, nearlyFull := m.rejected.hasTopic(tt.Name), m.nearlyFull(m.footprintAgainst(tt))
	if m.Follower || tt.Name == wire.Members {
		nearlyFull = nearlyFull && rejects // new owners are requested until one is recorded as lacking
	}
	return policy.Occupancy{
		Topic: tt.Name, Absent: m.members().Items.Len() - tt.Items.Len(),
		NearlyFull: nearlyFull, Rejects: rejects, RejectedFull: len(m.rejected) >= maxRejected,
	}
}

// ShouldShrink takes the number of owners forgotten so far. It reports whether to release their memory, which is done once that number
// has stopped growing.
func (m *Budget) ShouldShrink(forgotten uint64) bool {
	before := m.forgotten
	m.forgotten = forgotten
	if forgotten == m.shrunk || forgotten != before {
		return false
	}
	m.shrunk = forgotten
	return true
}

// Covers reports whether the copy of d's owner in state is at least as new as d.
func Covers(state *gossipstate.State, d *gossipstate.Digest) bool {
	held, _, ok := state.Digest(d.Owner)
	return ok && held.Compare(d) >= 0
}

// Tombstones and overwritten values together take at most 1/spareFraction of the smallest budget. Guess.
const spareFraction = 4

// Spare returns how many bytes this node's tombstones and overwritten values may take on a topic, given the smallest budget among
// its holders. All owners together get at most half of what live keys leave free. Each takes half of what the others have left,
// so the sum stays within that share however many owners there are, and whichever of them are away.
func (m *Budget) Spare(name string, smallest int) int {
	tombstones := 0
	for _, tt := range m.topics[1:] {
		tombstones += tt.State.Totals().Tombstones
	}
	live := m.Footprint() - tombstones*lifetime.EntryFootprint
	for key, c := range m.lacking {
		live += max(0, m.topic(key.Topic).State.Growth(&c.digest))
	}
	own, _ := m.topic(name).State.TombstoneSize(m.node.Self)
	others := tombstones - own.Entries
	return (min(smallest/spareFraction, (smallest-live)/2) - others*lifetime.TombstoneBytes) / 2
}
