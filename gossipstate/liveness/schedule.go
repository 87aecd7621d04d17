// This file holds Tick and the timer heap that determines which members it checks.

package liveness

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// timerHeap is a binary min-heap of members, ordered by the time of their next check. The cost of a Tick thus depends
// on the members that are due, not on the size of the table. A member is scheduled no later than the first moment at
// which the passing of time can affect it. Events that only postpone that moment, such as a beat, need not update the
// heap.
type timerHeap []*member

// put schedules the check of m for at, replacing any previous time.
func (a *timerHeap) put(m *member, at time.Time) {
	if m.heapIndex == 0 {
		*a = append(*a, m)
		m.heapIndex = len(*a)
	}
	m.next = at
	a.up(m.heapIndex - 1)
	a.down(m.heapIndex - 1)
}

// advance moves the check of m to at if that is earlier.
func (a *timerHeap) advance(m *member, at time.Time) {
	if at.Before(m.next) {
		a.put(m, at)
	}
}

// remove removes m if it is in the heap.
func (a *timerHeap) remove(m *member) {
	i, last := m.heapIndex-1, len(*a)-1
	if i < 0 {
		return
	}
	a.swap(i, last)
	*a = slices.Delete(*a, last, last+1)
	m.heapIndex = 0
	if i < last {
		a.up(i)
		a.down(i)
	}
}

func (a timerHeap) up(i int) {
	for i > 0 && a[i].next.Before(a[(i-1)/2].next) {
		a.swap(i, (i-1)/2)
		i = (i - 1) / 2
	}
}

func (a timerHeap) down(i int) {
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

func (a timerHeap) swap(i, j int) {
	a[i], a[j] = a[j], a[i]
	a[i].heapIndex, a[j].heapIndex = i+1, j+1
}

// due appends the members that are due to list, without removing them from the heap.
func (a timerHeap) due(list []*member, now time.Time) []*member {
	return a.dueBelow(list, 0, now)
}

func (a timerHeap) dueBelow(list []*member, i int, now time.Time) []*member {
	if i >= len(a) || now.Before(a[i].next) {
		return list // nothing in this subtree is due
	}
	list = a.dueBelow(append(list, a[i]), 2*i+1, now)
	return a.dueBelow(list, 2*i+2, now)
}

// Tick re-evaluates the silence of, and the accusations against, every member that the passing of time may have
// affected. Transitions caused by pending beats come first; the others are sorted by owner. Call Suspects, Probes and
// MustSign afterwards to collect any resulting work.
func (t *Table) Tick(now time.Time) []Transition {
	now = t.observe(now)
	t.discountStarvation(now)
	t.advanceSweep(now)
	if t.timersStale {
		t.timersStale = false
		for _, m := range t.order {
			m.next = t.stableUntil(m)
		}
		for i := len(t.timers)/2 - 1; i >= 0; i-- {
			t.timers.down(i)
		}
	}
	var all []Transition
	if len(t.pending) > 0 {
		all = t.retryPending(t.anchorSuspected, now)
	}
	t.checkBuf = t.timers.due(t.checkBuf[:0], now)
	slices.SortFunc(t.checkBuf, func(x, y *member) int { return x.owner.Compare(y.owner) })
	for _, m := range t.checkBuf {
		all = append(all, t.check(m, now)...)
	}
	clear(t.checkBuf) // do not retain forgotten members
	return all
}

// check evaluates m if it is due, and schedules its next check.
func (t *Table) check(m *member, now time.Time) (all []Transition) {
	if at := t.stableUntil(m); now.Before(at) {
		t.timers.put(m, at)
		return nil
	}
	if m.suspicion != nil || m.status == Suspect {
		t.learnBeats(m, now)
		t.pruneRefuted(m)
		all = t.judge(m, now)
	}
	all = append(all, t.maybeAccuse(m, now)...)
	if m.status == Dead || m.idle() {
		m.idleUntil = now.Add(idleCheckInterval)
	}
	if at := t.stableUntil(m); now.Before(at) { // otherwise it stays due
		t.timers.put(m, at)
	}
	return all
}

// stableUntil returns the time before which only new input can affect m. A time in the past means that m may change at
// any moment.
func (t *Table) stableUntil(m *member) time.Time {
	switch {
	case m.status == Left || m.owner == t.self:
		return t.last.Add(MissedBeats * wire.MaxBeatInterval)
	case m.status == Dead:
		return m.idleUntil
	case m.status != Alive || m.suspicion != nil || m.probe != nil || m.redialCause != none || m == t.sweep.target:
		return time.Time{}
	case t.isReported(m):
		return time.Time{}
	}
	intervals := time.Duration(MissedBeats)
	if m.arrivals != nil {
		intervals-- // the probe starts one interval early: see nearlyOverdue
	}
	at := m.silentSince.Add(intervals * t.interval(m))
	if at.Before(m.reprieveUntil) {
		at = m.reprieveUntil
	}
	if m.idle() && at.Before(m.idleUntil) {
		return m.idleUntil
	}
	return at
}

// idle reports whether m is alive, indirectly monitored and neither accused nor probed. Its silence is normally left to
// other monitors.
func (m *member) idle() bool {
	return m.status == Alive && m.arrivals == nil && m.suspicion == nil && m.probe == nil && m.redialCause == none
}

// Due returns the earliest time at which Tick or Suspects can have a new result without further input. It may be in the
// past.
func (t *Table) Due() time.Time {
	if t.timersStale || len(t.timers) == 0 {
		return time.Time{}
	}
	for m := t.timers[0]; m.next.Before(t.stableUntil(m)); m = t.timers[0] {
		t.timers.put(m, t.stableUntil(m)) // beats have postponed it
	}
	at := t.timers[0].next
	if due := t.sweep.due; !due.IsZero() && due.Before(at) {
		at = due
	}
	if !t.listDirty && !t.publishBy.IsZero() && t.publishBy.Before(at) {
		return t.publishBy
	}
	return at
}
