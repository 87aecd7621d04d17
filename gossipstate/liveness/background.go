package liveness

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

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
