package liveness

import (
	"cmp"
	"encoding/binary"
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

// The newest beats of members wait in Table.waiting until they are relayed, and their members rest for a background period then. So
// it costs nothing that there are members of whom there is nothing new.

// rest is a member whose beat was relayed at that time.
type rest struct {
	m  *member
	at time.Time
}

// awaits has the newest beat of m wait to be relayed, at its place by the time at which it came.
func (t *Table) awaits(m *member, came time.Time) {
	t.unwait(m)
	m.unrelayed, m.beatAt = true, came
	t.wait(m)
}

// relayed notes that there is nothing of m to relay.
func (t *Table) relayed(m *member) {
	t.unwait(m)
	m.unrelayed, m.targets = false, nil
}

// wait puts m among the waiting if it belongs there.
func (t *Table) wait(m *member) {
	if m.waits || m.rests || !m.unrelayed || m.owner == t.self || m.status != Alive && m.status != Suspect {
		return
	}
	m.waits = true
	i, _ := t.placeOf(m)
	t.waiting = slices.Insert(t.waiting, i, m)
}

func (t *Table) unwait(m *member) {
	if m.waits {
		m.waits = false
		i, _ := t.placeOf(m)
		t.waiting = slices.Delete(t.waiting, i, i+1)
	}
}

// placeOf finds m among the waiting: those with the newest beats last, and of the same time those of the larger owner first.
func (t *Table) placeOf(m *member) (int, bool) {
	return slices.BinarySearchFunc(t.waiting, m, func(x, m *member) int {
		return cmp.Or(x.beatAt.Compare(m.beatAt), m.owner.Compare(x.owner))
	})
}

// lie has m rest.
func (t *Table) lie(m *member, now time.Time) {
	m.rests = true
	t.resting = append(t.resting, rest{m, now})
}

// wake ends the rest of those who have rested.
func (t *Table) wake(now time.Time) {
	n := 0
	for ; n < len(t.resting) && now.Sub(t.resting[n].at) >= t.period; n++ {
		m := t.resting[n].m
		m.rests = false
		t.wait(m)
	}
	t.resting = slices.Delete(t.resting, 0, n)
}

// dueFor is what there is to relay, newest first, at least as many as the budget holds now if there are so many. It is
// looked up anew every relayEvery.
func (t *Table) dueFor(now time.Time) []*member {
	if now.Sub(t.dueAt) < relayEvery {
		return t.dueList
	}
	clear(t.dueList) // who is forgotten would live on in it
	t.dueAt, t.dueList = now, t.dueList[:0]
	t.wake(now)
	if len(t.waiting) == 0 {
		return nil
	}
	var near []wire.ID
	for id, s := range t.sources {
		if s.neighbour {
			near = append(near, id)
		}
	}
	slices.SortFunc(near, wire.ID.Compare)
	room := min(max(t.cfg.BeatBudget, int(t.credit))/BeatBytes+32, 4096)
	for i := len(t.waiting) - 1; i >= 0 && len(t.dueList) < room; i-- {
		if m := t.waiting[i]; t.aim(m, near) {
			t.dueList = append(t.dueList, m)
		}
	}
	return t.dueList
}

// earn fills the relay budget up: to what a second gives; or the time between two own beats, with which the others go, and what
// was too little for a beat the time before.
func (t *Table) earn(now time.Time) {
	budget := float64(t.cfg.relayBudget(t.living()))
	most := max(budget, budget*t.cfg.BeatInterval.Seconds()+BeatBytes)
	t.credit = min(t.credit+budget*now.Sub(t.earned).Seconds(), most)
	t.earned = now
}

// aim settles which neighbours get the next beats of m: others each time. It reports whether there are any.
func (t *Table) aim(m *member, near []wire.ID) bool {
	m.targets = slices.DeleteFunc(m.targets, func(id wire.ID) bool { return !t.sources[id].neighbour })
	if len(m.targets) > 0 {
		return true
	}
	seed := mix(binary.BigEndian.Uint64(m.owner[:]) ^ binary.BigEndian.Uint64(t.self[:]) ^ uint64(m.verifier.index))
	for i := range near {
		id := near[(seed+uint64(i))%uint64(len(near))]
		if id != m.owner && id != m.bringer && len(m.targets) < RelayFanout {
			m.targets = append(m.targets, id)
		}
	}
	return len(m.targets) > 0
}
