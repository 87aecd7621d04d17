package contact

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file holds Monitor, which keeps a node's latest decisions, says when the next are due, and stores what outlasts a process.

const (
	// restPerMember is the pause between two regular decisions, for each member. It keeps their share of the CPU constant.
	restPerMember = 4 * time.Millisecond
	// quietRestPerMember replaces it while nothing changes. Guess.
	quietRestPerMember = 10 * time.Millisecond
	// maxRest bounds both pauses. Guess.
	maxRest = 2 * time.Second
	// maxSeenTopics bounds the names that Abandoned can return.
	maxSeenTopics = 256
)

// Node gives a Monitor read access to its node.
type Node struct {
	Self       wire.ID
	Table      *liveness.Table
	Proven     func(member wire.ID) bool // see Member.Unproven
	SendsBeats func(member wire.ID) bool // see Member.Neighbour
}

// record is the stored form of a Monitor.
type record struct {
	Memory
	Seen []string
}

// Monitor runs the Tracker of one node. It is not safe for concurrent use.
type Monitor struct {
	*Tracker                   // nil before Start
	Results  map[string]Result // the latest decision on each topic; callers must neither modify nor keep the map

	node       Node
	members    []Member
	neighbours []liveness.Member

	// These are the inputs of the latest decision.
	admitted, undecided bool
	incomplete          []string
	membership          uint64

	wasCurrent map[string]bool // the topics that have been current in this process

	outdated        bool // another topic has become incomplete since then
	next, restUntil time.Time

	seen   []string // the topics that members have ever listed, sorted
	stored *record  // nil if the store has none
}

// NewMonitor returns a Monitor without decisions.
func NewMonitor(node Node) *Monitor { return &Monitor{node: node, wasCurrent: map[string]bool{}} }

// Start takes what Save has stored. A store of a release before 0.4 lacks that record, and held then names its topics.
func (m *Monitor) Start(encoded []byte, held []string) {
	var stored record
	if json.Unmarshal(encoded, &stored) == nil {
		m.stored = &stored
	} else {
		stored.Held = held
	}
	members, _ := m.ReadMembers()
	m.Tracker, m.seen = New(stored.Memory, members), slices.Clone(stored.Seen)
}

// Save calls write if the record has changed since the last successful call.
func (m *Monitor) Save(write func(encoded []byte) error) error {
	memory := m.Memory()
	if m.stored != nil && memory.Equal(m.stored.Memory) && slices.Equal(m.seen, m.stored.Seen) {
		return nil
	}
	next := &record{memory, slices.Clone(m.seen)}
	encoded, err := json.Marshal(next)
	if err != nil {
		return err
	}
	if err := write(encoded); err != nil {
		return err
	}
	m.stored = next
	return nil
}

// ReadMembers returns the other members and the neighbours. It runs on every tick, so the next call reuses both lists.
func (m *Monitor) ReadMembers() ([]Member, []liveness.Member) {
	m.members, m.neighbours = m.members[:0], m.neighbours[:0]
	for other := range m.node.Table.All() {
		if other.Owner == m.node.Self {
			continue
		}
		if other.Neighbour {
			m.neighbours = append(m.neighbours, other)
		}
		m.members = append(m.members, Member{
			ID: other.Owner, Generation: other.Generation, Status: other.Status, Since: other.Since, Heard: other.Heard,
			Refuses:  other.Status != liveness.Alive && m.node.Table.Refuses(other.Owner),
			Unproven: !m.node.Proven(other.Owner), Neighbour: m.node.SendsBeats(other.Owner),
		})
	}
	return m.members, m.neighbours
}

// Shrink releases the memory of forgotten members.
func (m *Monitor) Shrink() {
	m.members = nil
	if m.Tracker != nil {
		m.holders, m.live = nil, nil // they point into the list of members, and would keep it
	}
}

// NoteTopics remembers the topics that members list. membership is a number that changes whenever the members may have.
func (m *Monitor) NoteTopics(membership uint64, listed func() map[string]bool) {
	if m.membership == membership {
		return
	}
	m.membership = membership
	for name := range listed() {
		if i, found := slices.BinarySearch(m.seen, name); !found && len(m.seen) < maxSeenTopics {
			m.seen = slices.Insert(m.seen, i, name)
		}
	}
}

// Abandoned returns, sorted, the topics that members have listed in the past, and that are not listed now.
func (m *Monitor) Abandoned(listed map[string]bool) []string {
	return slices.DeleteFunc(slices.Clone(m.seen), func(name string) bool { return listed[name] })
}

// Decided records the results for v, after it has applied v.MaxAge to them.
func (m *Monitor) Decided(v *View, results map[string]Result) {
	for name, r := range results {
		r.limitAge(v, m.wasCurrent[name])
		results[name], m.wasCurrent[name] = r, m.wasCurrent[name] || r.State == Current
	}
	m.Results, m.outdated = results, false
	m.admitted, m.undecided, m.incomplete = v.Admitted, v.Undecided, v.Incomplete
	m.next, m.restUntil = v.Now.Add(min(time.Duration(len(v.Members))*restPerMember, maxRest)), v.Now
}

// Rest lets the next regular decision wait for the neighbours' next beats, unless the members change. With the default beat
// interval, that skips only the extra ticks of a busy node, and in a large network up to two beats.
func (m *Monitor) Rest(beatInterval time.Duration, now time.Time) {
	m.restUntil = now.Add(min(max(beatInterval*3/4, time.Duration(len(m.members))*quietRestPerMember), maxRest))
}

// Due reports whether a regular decision is due. membership is as in NoteTopics.
func (m *Monitor) Due(membership uint64, neighbours int, now time.Time) bool {
	switch {
	case now.Before(m.next):
		return false
	case membership != m.membership, neighbours != len(m.neighbours):
		return true
	}
	return !now.Before(m.restUntil)
}

// Outdated reports whether a decision is needed at once. The arguments are as in View.
func (m *Monitor) Outdated(admitted, undecided bool) bool {
	return m.admitted != admitted || m.undecided != undecided || m.outdated
}

// NoteIncomplete reports that the node has refused state of a topic.
func (m *Monitor) NoteIncomplete(topic string) { m.outdated = m.outdated || !m.Incomplete(topic) }

// Incomplete reports whether the latest decision had topic in View.Incomplete.
func (m *Monitor) Incomplete(topic string) bool { return slices.Contains(m.incomplete, topic) }

// AllCurrent reports whether the node is current on all its topics.
func (m *Monitor) AllCurrent() bool {
	for _, r := range m.Results {
		if r.State != Current {
			return false
		}
	}
	return len(m.Results) > 0
}

// Unsynced reports whether the node has yet to fetch a topic. A node that waits only for holders that are gone already has all
// that the running holders have.
func (m *Monitor) Unsynced(topic string) bool {
	r := m.Results[topic]
	if r.State != Syncing && r.State != Empty {
		return false
	}
	mayRun := func(id wire.ID) bool {
		member := Member{Status: m.node.Table.Status(id)}
		return !member.gone()
	}
	return len(r.Missing) == 0 || slices.ContainsFunc(r.Missing, mayRun)
}
