// This file holds the handoff: the steps of a member's entry, and what the member must copy.
//
// Nodes learn of a step at different times. So a member first publishes a state, and marks it as settled once all live nodes have seen
// it. Whatever would be unsafe while some node has the previous state waits for that mark:
//
//	joining, settled   all nodes write to the member, so its copy misses no write
//	active, settled    all nodes read from the member, so those that it displaces need no more writes
//	leaving, settled   all nodes write to its successors, so their copies miss no write
//	drained, settled   no node reads from the member, so it deletes its entry

package ring

import (
	"errors"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
)

var (
	// ErrNotMember means that the node has not joined the ring.
	ErrNotMember = errors.New("this node is not a member of the ring")
	// ErrChanged means that the member may need partitions that it did not need in the table for which it reported to be ready.
	ErrChanged = errors.New("the ring has changed since that fingerprint, and this node may need more partitions")
)

// NewEntry returns the first entry of a member.
func NewEntry(o Options, epoch uint64) Entry {
	return Entry{State: Joining, Epoch: epoch}.With(o)
}

// With returns the entry of a joining or active member with other options. Without handoff, the member is active at once.
func (e Entry) With(o Options) Entry {
	if e.Options = o; !o.Handoff {
		e.State, e.Settled = Active, true
	}
	return e
}

// Enter returns the entry in state s, which is not yet settled.
func (e Entry) Enter(s State) Entry {
	e.State, e.Settled = s, false
	return e
}

// mayCopy reports whether all nodes write to m.
func (m *Member) mayCopy() bool { return m.State != Joining || m.Settled }

// displaces reports whether m relieves other members of holding its partitions.
func (m *Member) displaces() bool { return m.stable() || m.State == Leaving && !m.Settled }

// released reports whether the successors of m may copy its partitions.
func (m *Member) released() bool { return m.State == Leaving && m.Settled || m.State == Drained }

// releasedSince reports whether m has released its partitions after the table old. Such a member was stable in between, even if no table
// of this node showed that, and its successors missed writes during that time.
func (m *Member) releasedSince(old *Table) bool {
	was, ok := old.Member(m.ID)
	return m.released() && !(ok && was.Epoch == m.Epoch && was.released())
}

// releasedSince reports whether a member other than id has released its partitions after the table old.
func (t *Table) releasedSince(old *Table, id gossipstate.ID) bool {
	return len(t.where(func(m *Member) bool { return m.ID != id && m.releasedSince(old) })) > 0
}

// Change is what one member must do to follow a ring from one table to the next. All partitions are in ascending order.
type Change struct {
	// Gained are the partitions to copy. The member may hold an outdated copy of some of them.
	Gained []Partition
	// Sources are the members that serve the gained partitions, or would without this member, sorted by ID. A partition has up to one
	// source per replica, and none if no other member is up.
	Sources []Source
	// Lost are the partitions that the member no longer needs.
	Lost []Partition
}

// Source is a member from which partitions can be copied.
type Source struct {
	ID         gossipstate.ID
	Partitions []Partition
}

// ChangeSince returns what member id gains and loses with r replicas since the table old. If old is nil, all partitions that the member
// needs are gained. A member needs the partitions that it would own if all leaving members were gone and no other member were joining.
func (t *Table) ChangeSince(old *Table, id gossipstate.ID, r int) Change {
	return t.changeSince(old, id, r, Partitions)
}

// changeSince is ChangeSince for the first n partitions.
func (t *Table) changeSince(old *Table, id gossipstate.ID, r int, n Partition) Change {
	if old == nil {
		old = &Table{}
	}
	had, needs := old.needs(id, r, n, (*Member).displaces), t.needs(id, r, n, (*Member).displaces)
	current := needs // the partitions whose writes the member cannot have missed
	was, _ := old.Member(id)
	if self, _ := t.Member(id); self.Epoch != was.Epoch {
		current = make([]bool, n)
	} else if t.releasedSince(old, id) {
		// A writer may have seen the released members as stable together with any active one, even one that is not settled in t.
		current = t.needs(id, r, n, func(m *Member) bool { return m.State == Active || m.displaces() || m.releasedSince(old) })
	}
	var c Change
	for p := range n {
		switch {
		case needs[p] && !(had[p] && current[p]):
			c.Gained = append(c.Gained, p)
		case had[p] && !needs[p]:
			c.Lost = append(c.Lost, p)
		}
	}
	c.Sources = t.Sources(id, c.Gained, r)
	return c
}

// needs reports for each of the first n partitions whether member id is among the first r beside the rivals.
func (t *Table) needs(id gossipstate.ID, r int, n Partition, rival func(*Member) bool) []bool {
	needs := make([]bool, n)
	self, ok := t.index(id)
	if !ok || !t.members[self].mayCopy() {
		return needs
	}
	candidates, s := t.where(func(m *Member) bool { return m.ID == id || rival(m) }), t.newScorer()
	for p := range n {
		s.score(p)
		needs[p] = slices.Contains(s.top(candidates, r), self)
	}
	return needs
}

// Sources returns the members from which member id can copy the partitions, as in Change.Sources. A source may lose a partition before
// it is asked. It must then refuse the request rather than return no data, and the member asks the sources of a newer table.
func (t *Table) Sources(id gossipstate.ID, partitions []Partition, r int) (sources []Source) {
	others, s := t.where(func(m *Member) bool { return m.ID != id && m.Health == Up && m.readable() }), t.newScorer()
	served := make([][]Partition, len(t.members))
	for _, p := range partitions {
		s.score(p)
		for _, i := range s.top(others, r) {
			served[i] = append(served[i], p)
		}
	}
	for i, partitions := range served {
		if partitions != nil {
			sources = append(sources, Source{t.members[i].ID, partitions})
		}
	}
	return sources
}

// Ready returns the entry that member id publishes when it holds everything that it needs in the table done, which may be t. A joining
// member becomes active. The error is ErrNotMember, or ErrChanged if the member may have gained a partition since then, with any number
// of replicas. Other members that join do not cause that.
func (t *Table) Ready(done *Table, id gossipstate.ID) (Entry, error) {
	self, ok := t.Member(id)
	if !ok {
		return Entry{}, ErrNotMember
	}
	unchanged := func(was *Member) bool {
		m, ok := t.Member(was.ID)
		same := ok && m.Health != Dropped && m.Epoch == was.Epoch && m.Weight == was.Weight && m.Zone == was.Zone
		return same && (m.ID == id || m.displaces())
	}
	was, ok := done.Member(id)
	gone := done.where(func(m *Member) bool { return (m.ID == id || m.displaces()) && !unchanged(m) })
	if !ok || !was.mayCopy() || len(gone) > 0 || t.releasedSince(done, id) {
		return Entry{}, ErrChanged
	}
	e := self.Entry
	if e.State == Joining {
		e = e.Enter(Active)
	}
	if e.Handoff && len(t.where(func(m *Member) bool { return m.ID != id && m.State == Leaving && m.Settled })) > 0 {
		e.Ready = t.fingerprint // otherwise no member waits for it, and the write is saved
	}
	return e, nil
}

// Awaited returns the members for which the leaving member id waits, sorted by ID: the others that are up, use handoff and have not
// reported to be ready for t. When there is none and its entry is settled, the member enters the state Drained.
func (t *Table) Awaited(id gossipstate.ID) []gossipstate.ID {
	return t.ids(t.where(func(m *Member) bool {
		return m.ID != id && m.Health == Up && m.Handoff && m.State != Drained && m.Ready != t.fingerprint
	}))
}
