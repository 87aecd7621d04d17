// This file finds members that have failed together with all their neighbours. No node misses their direct beats, and in a large
// network their relayed beats take hours to become overdue. But the edge of such a failure is noticed. After a death, each node of a
// trusted network therefore probes its successor in the order of IDs, and the next one if that turns out to be dead.

package liveness

import "time"

const (
	// sweepPeriod is the background period above which sweeps are made, and the shortest time between two of them (guess).
	sweepPeriod = 30 * time.Second
	// sweepSpread is the fraction of the background period over which the nodes start: about 70 per second by default.
	sweepSpread = 32
	// sweepTries bounds the accusations of one member in a sweep. A beat from before the failure may refute the first ones.
	sweepTries = 3
)

// sweep is the state of this node's search.
type sweep struct {
	due    time.Time // start of the next sweep; zero if none is scheduled
	began  time.Time
	target *member // nil unless a sweep is running
	tries  int     // accusations of target
}

// scheduleSweep is called when a member is declared dead.
func (t *Table) scheduleSweep(now time.Time) {
	if t.cfg.Trusting && t.period > sweepPeriod && t.sweep.due.IsZero() {
		jitter := time.Duration(rank(t.self, 0) % uint64(t.period/sweepSpread))
		t.sweep.due = now.Add(max(jitter, t.sweep.began.Add(sweepPeriod).Sub(now)))
	}
}

// advanceSweep starts, continues or ends the sweep.
func (t *Table) advanceSweep(now time.Time) {
	s := &t.sweep
	switch m := s.target; {
	case !s.due.IsZero() && !now.Before(s.due):
		s.due, s.began = time.Time{}, now
		t.sweepSuccessor(now)
	case m == nil || m.status == Suspect:
	case m.status != Alive:
		t.sweepSuccessor(now)
	case s.tries >= sweepTries || m.beatDue(m.verifier.index).After(s.began):
		m.undialable = s.tries > 0
		s.target, m.probe = nil, nil
	}
}

// sweepSuccessor makes the next live member the target, unless its beats arrive directly or probes are known to miss it.
func (t *Table) sweepSuccessor(now time.Time) {
	t.sweep.target, t.sweep.tries = nil, 0
	self, _ := t.find(t.self)
	for i := 1; i < len(t.order); i++ {
		if m := t.order[(self+i)%len(t.order)]; m.status == Alive || m.status == Suspect {
			if m.arrivals == nil && !m.undialable {
				t.sweep.target = m
				t.timers.advance(m, now)
			}
			return
		}
	}
}
