package contact

// This file tells a partition from the failure of some members.

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// writeOffAfter is how long a member must be dead, while this node is current, before its silence stops counting.
// Machines that fail one after another then never add up to a partition. Guess: longer than it takes to suspect the
// whole other side of one. In an untrusted network it also applies while the node has a neighbour.
const writeOffAfter = time.Minute

// partition tracks the members whose silence would be a sign of a partition.
type partition struct {
	expected map[wire.ID]bool
	dead     []wire.ID // those of expected that are dead, sorted
	peer     State     // reported by a peer since the last update; Unknown if there is nothing to learn

	hadNeighbour bool
	inherited    *inheritance // nil unless this node shares the state of a peer that is cut off
}

// inheritance follows a first sync with a peer that is cut off. The members that this node has learned of count as alive
// only because it has not suspected them yet. If it reported Current, that peer would take the partition for over.
type inheritance struct {
	from  wire.ID
	since time.Time // zero before the first update
}

// unheard returns the members that may be running, and have not been heard since the sync. It returns nil once at least as
// many have been heard.
func (in *inheritance) unheard(v *View) (ids []wire.ID) {
	if in.since.IsZero() {
		in.since = v.Now
	}
	heard := 0
	for _, m := range v.Members {
		switch {
		case m.Status == liveness.Left, m.Refuses:
		case m.ID == in.from, m.Heard.After(in.since):
			heard++
		default:
			ids = append(ids, m.ID)
		}
	}
	if heard >= len(ids) {
		return nil
	}
	return ids
}

// synced records the state that peer has reported on wire.Members. first is whether this node had not synced before.
func (p *partition) synced(peer wire.ID, theirs State, first bool) {
	if theirs == Current || first {
		p.peer = theirs
	}
	switch {
	case theirs == Current:
		p.inherited = nil
	case theirs == CutOff && first:
		p.inherited = &inheritance{from: peer}
	}
}

// update returns the silent members if they make a partition likely, and otherwise nil. own is this node's state on
// wire.Members so far.
func (p *partition) update(v *View, own State) (silent []wire.ID) {
	alive, expected := 0, 0
	hasNeighbour := slices.ContainsFunc(v.Members, isLiveNeighbour)
	writesOff := own == Current || (v.Open && hasNeighbour)
	reliesOnUnproven := !slices.ContainsFunc(v.Members, func(m Member) bool { return isLiveNeighbour(m) && !m.Unproven })
	p.dead = nil
	for i := range v.Members {
		m := &v.Members[i]
		if m.Status == liveness.Alive {
			alive++
		}
		if reliesOnUnproven && isLiveNeighbour(*m) {
			p.expected[m.ID] = true // it is all the network that this node has
		}
		if !p.expects(m, writesOff, v.Now) {
			delete(p.expected, m.ID)
			continue
		}
		p.expected[m.ID] = true
		expected++
		if m.silent() {
			silent = append(silent, m.ID)
		}
		if m.silent() && m.gone() {
			p.dead = append(p.dead, m.ID)
		}
	}
	slices.SortFunc(p.dead, wire.ID.Compare)
	if len(p.expected) > expected {
		p.keepOnly(v.Members)
	}
	p.peer = Unknown
	p.hadNeighbour = p.hadNeighbour || hasNeighbour
	if p.inherited != nil {
		if unheard := p.inherited.unheard(v); unheard != nil {
			return unheard
		}
		p.inherited = nil
	}
	if v.Unheard && hasNeighbour {
		return neighboursIn(v)
	}
	isolated := p.hadNeighbour && !hasNeighbour // the members that count as alive have only not been suspected yet
	if isolated || len(silent) > alive {
		return silent
	}
	return nil
}

func isLiveNeighbour(m Member) bool { return m.Status == liveness.Alive && m.Neighbour }

func neighboursIn(v *View) (ids []wire.ID) {
	for _, m := range v.Members {
		if isLiveNeighbour(m) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// keepOnly stops expecting the nodes that are no longer members.
func (p *partition) keepOnly(members []Member) {
	kept := map[wire.ID]bool{}
	for _, m := range members {
		if p.expected[m.ID] {
			kept[m.ID] = true
		}
	}
	p.expected = kept
}

// expects reports whether the silence of m counts from now on. writesOff is whether writeOffAfter applies.
func (p *partition) expects(m *Member, writesOff bool, now time.Time) bool {
	recent := func() bool { return now.Sub(m.Heard) < writeOffAfter }
	switch {
	case m.Status == liveness.Left:
		return false
	case p.peer == Current && !recent(): // the network has carried on without it
		return false
	case writesOff && m.Status == liveness.Dead && now.Sub(m.Since) >= writeOffAfter:
		return false
	case p.expected[m.ID]:
		return true
	case m.Unproven:
		return false
	case p.peer == CutOff: // this node has started on the small side of a partition
		return true
	}
	return m.Status == liveness.Alive && recent()
}
