package liveness

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// agenda is when the members are to be looked at: a binary heap, the next one first. So a Tick costs what is due, however many
// members there are. A member stands in it at the latest when something can change about it by time alone; what only puts that off,
// as a beat does, need not be noted.
type agenda []*member

// put has m looked at when at has come, instead of when it was noted before.
func (a *agenda) put(m *member, at time.Time) {
	if m.place == 0 {
		*a = append(*a, m)
		m.place = len(*a)
	}
	m.next = at
	a.up(m.place - 1)
	a.down(m.place - 1)
}

// hurry has m looked at when at has come at the latest.
func (a *agenda) hurry(m *member, at time.Time) {
	if at.Before(m.next) {
		a.put(m, at)
	}
}

// remove takes m out, if it is there.
func (a *agenda) remove(m *member) {
	i, last := m.place-1, len(*a)-1
	if i < 0 {
		return
	}
	a.swap(i, last)
	*a = slices.Delete(*a, last, last+1)
	m.place = 0
	if i < last {
		a.up(i)
		a.down(i)
	}
}

func (a agenda) up(i int) {
	for i > 0 && a[i].next.Before(a[(i-1)/2].next) {
		a.swap(i, (i-1)/2)
		i = (i - 1) / 2
	}
}

func (a agenda) down(i int) {
	for {
		least := i
		for child := 2*i + 1; child <= 2*i+2 && child < len(a); child++ {
			if a[child].next.Before(a[least].next) {
				least = child
			}
		}
		if least == i {
			return
		}
		a.swap(i, least)
		i = least
	}
}

func (a agenda) swap(i, j int) {
	a[i], a[j] = a[j], a[i]
	a[i].place, a[j].place = i+1, j+1
}

// due appends to list those whose time has come. They stay in the agenda.
func (a agenda) due(list []*member, now time.Time) []*member {
	return a.dueBelow(list, 0, now)
}

func (a agenda) dueBelow(list []*member, i int, now time.Time) []*member {
	if i >= len(a) || now.Before(a[i].next) {
		return list // and so are all below
	}
	list = a.dueBelow(append(list, a[i]), 2*i+1, now)
	return a.dueBelow(list, 2*i+2, now)
}

// Tick judges by their silence, and by what is held against them, the members about whom time can have changed something. The
// transitions are in order of owner, but for those of beats that had to wait, which come first. What else may have come up by it: see
// Suspects, Probes and MustSign.
func (t *Table) Tick(now time.Time) []Transition {
	now = t.observe(now)
	t.health.tick(now)
	if t.anew {
		t.anew = false
		for _, m := range t.order {
			m.next = t.settledUntil(m)
		}
		for i := len(t.agenda)/2 - 1; i >= 0; i-- {
			t.agenda.down(i)
		}
	}
	var all []Transition
	if len(t.unplaced) > 0 {
		all = t.place(t.doubted, now)
	}
	t.looked = t.agenda.due(t.looked[:0], now)
	slices.SortFunc(t.looked, func(x, y *member) int { return x.owner.Compare(y.owner) })
	for _, m := range t.looked {
		all = append(all, t.look(m, now)...)
	}
	clear(t.looked) // who is forgotten would live on in it
	return all
}

// look judges m if its time has come, and notes when to look again.
func (t *Table) look(m *member, now time.Time) (all []Transition) {
	if at := t.settledUntil(m); now.Before(at) {
		t.agenda.put(m, at)
		return nil
	}
	if m.docket != nil || m.status == Suspect {
		t.learn(m, now)
		t.acquit(m)
		all = t.judge(m, now)
	}
	all = append(all, t.consider(m, now)...)
	if m.status == Dead || m.idle() {
		m.seldom = now.Add(seldom)
	}
	if at := t.settledUntil(m); now.Before(at) { // else it stays due
		t.agenda.put(m, at)
	}
	return all
}

// settledUntil is before when nothing can change about m unless something is told; the past: any moment.
func (t *Table) settledUntil(m *member) time.Time {
	switch {
	case m.status == Left || m.owner == t.self:
		return t.last.Add(MissedBeats * wire.MaxBeatInterval)
	case m.status == Dead:
		return m.seldom
	case m.status != Alive || m.docket != nil || m.probe != nil || m.grounds != none:
		return time.Time{}
	}
	intervals := time.Duration(MissedBeats)
	if m.arrivals != nil {
		intervals-- // time to ask: see almost
	}
	at := m.quiet.Add(intervals * t.interval(m))
	if at.Before(m.hold) {
		at = m.hold
	}
	if m.idle() && at.Before(m.seldom) {
		return m.seldom
	}
	return at
}

// idle says whether m, when it is silent, is one whom others look after.
func (m *member) idle() bool {
	return m.status == Alive && m.arrivals == nil && m.docket == nil && m.probe == nil && m.grounds == none
}

// Due returns the time before which neither Tick nor Suspects has anything new, unless the table is told something. It may be
// past.
func (t *Table) Due() time.Time {
	if t.anew || len(t.agenda) == 0 {
		return time.Time{}
	}
	for m := t.agenda[0]; m.next.Before(t.settledUntil(m)); m = t.agenda[0] {
		t.agenda.put(m, t.settledUntil(m)) // beats have put it off
	}
	at := t.agenda[0].next
	if !t.listOld && !t.sayBy.IsZero() && t.sayBy.Before(at) {
		return t.sayBy
	}
	return at
}
