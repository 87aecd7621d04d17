package liveness

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// urgent is a proof of life that every neighbour gets at once, because it refutes an accusation.
type urgent struct {
	seq uint64
	m   *member
}

// hurry has the newest beat of m go to every neighbour at once: the first time that it refutes something.
func (t *Table) hurry(m *member) {
	if p := m.proof(); m.owner != t.self && p.Index > 0 && m.hurried != p {
		m.hurried = p
		t.relayed(m)
		if len(t.urgents) == wire.MaxFrameBeats {
			t.counters.UrgentDropped++
			t.urgents = slices.Delete(t.urgents, 0, 1)
		}
		t.urgentSeq++
		t.calm = false
		t.urgents = append(t.urgents, urgent{t.urgentSeq, m})
	}
}

// Urgent says whether RelayTo holds something for the neighbour that should not wait for the next own beat: a refutation.
func (t *Table) Urgent(neighbour wire.ID) bool {
	return !t.calm && t.waitedFor(t.sources[neighbour])
}

// waitedFor says whether there is something urgent for s.
func (t *Table) waitedFor(s source) bool {
	return s.neighbour && (len(s.owed) > 0 || t.urgentSeq > s.hurried)
}

// settle notes whether every neighbour has got all that is urgent: Urgent is asked after every input.
func (t *Table) settle() {
	if t.calm {
		return
	}
	for _, s := range t.sources {
		if t.waitedFor(s) {
			return
		}
	}
	t.calm = true
}

// refuted are the members whose newest beat refutes what still stands in the list of somebody. A new neighbour, which may have got the
// list just now, would believe it. They are in order of owner, from this node's own on: the first ones that it gets are not the same from
// every neighbour, since it may be able to check but a few at a time.
func (t *Table) refuted() []wire.ID {
	var all []wire.ID
	add := func(list []Accusation) {
		for i := range list {
			last, m := &list[i].Last, t.members[list[i].Owner]
			if m != nil && m.digest.Generation == last.Generation && m.digest.Version == last.Version && m.verifier.index > last.Index {
				all = append(all, m.owner)
			}
		}
	}
	add(t.published)
	for _, m := range t.order {
		add(m.accuses)
	}
	slices.SortFunc(all, wire.ID.Compare)
	all = slices.Compact(all)
	i, _ := slices.BinarySearchFunc(all, t.self, wire.ID.Compare)
	return slices.Concat(all[i:], all[:i])
}

// RelayTo returns the beats to pass on to one neighbour now: first those that refute an accusation, all of them; then newest first,
// what the budget holds. That is the beats' part of Config.BeatBudget, for all neighbours together: it fills up with time,
// and whatever goes to one is not there for the others. Each beat goes to at most RelayFanout neighbours, not to whom it
// came from, and each owner's again after a background period: that reaches most members within one period and all within some. Own
// beats are not relayed, nor those of the dead and left.
// At most wire.MaxFrameBeats - 1, so that the own beat has room beside them. Nil for who is no neighbour.
func (t *Table) RelayTo(neighbour wire.ID, now time.Time) []wire.Beat {
	now = t.observe(now)
	s := t.sources[neighbour]
	if !s.neighbour {
		return nil
	}
	var beats []wire.Beat
	add := func(m *member) {
		if m != nil && m.owner != neighbour && m.status != 0 && m.status != Left && m.verifier.index > 0 {
			beats = append(beats, m.beat())
		}
	}
	for ; len(s.owed) > 0 && len(beats) < wire.MaxFrameBeats-1; s.owed = s.owed[1:] {
		add(t.members[s.owed[0]])
	}
	missed := min(t.urgentSeq-s.hurried, uint64(len(t.urgents)))
	for _, u := range t.urgents[uint64(len(t.urgents))-missed:] {
		if u.seq > s.hurried && len(beats) < wire.MaxFrameBeats-1 {
			s.hurried = u.seq
			add(u.m)
		}
	}
	t.sources[neighbour] = s
	t.settle()
	t.earn(now)
	if t.credit < BeatBytes {
		t.counters.BeatsRelayed += uint64(len(beats))
		return beats
	}
	for _, m := range t.dueFor(now) {
		if t.credit < BeatBytes || len(beats) == wire.MaxFrameBeats-1 {
			break
		}
		i := slices.Index(m.targets, neighbour)
		if i < 0 || !m.waits {
			continue
		}
		if m.targets = slices.Delete(m.targets, i, i+1); len(m.targets) == 0 {
			t.relayed(m)
			t.lie(m, now)
		}
		t.credit -= BeatBytes
		beats = append(beats, m.beat())
	}
	t.counters.BeatsRelayed += uint64(len(beats))
	return beats
}

// beat is the newest known; its index is not 0.
func (m *member) beat() wire.Beat {
	return wire.Beat{Anchor: m.digest.BeatAnchor.Name(), Index: m.verifier.index, Preimage: m.verifier.preimage}
}
