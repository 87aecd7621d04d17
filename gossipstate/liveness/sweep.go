// This file finds members that have failed together with all their neighbours. No node misses their direct beats, and their relayed
// beats take a minute to become overdue among 64 members, and hours in a large network. But the edge of such a failure is noticed.
// Each node then sweeps: it probes its successors in the order of IDs, until one answers. So every member is probed by one node.
// That node may have lost all its connections in a mass failure, and know nothing of it. Such a sweep therefore goes on to a second answer.

package liveness

import "time"

// All are guesses.
const (
	// sweepPeriod is the background period above which sweepDeaths deaths within massWindow start a sweep in a trusted network, and
	// the shortest time between two such sweeps. A member that fails unnoticed has lost several neighbours, and those are noticed.
	sweepPeriod = 30 * time.Second
	sweepDeaths = 2
	// sweepSpread is the fraction of the background period over which the nodes start those: about 70 per second by default.
	sweepSpread = 32
	// A mass failure is the death of 1/massFraction of the members within massWindow, and of at least MaxQuorum. It starts a sweep at
	// once, and further deaths start one every massSweepGap.
	massFraction = 16
	massWindow   = 15 * time.Second
	massSweepGap = 3 * time.Second
	// sweepFor bounds such a sweep. A node that is cut off gets no quorum for the deaths that would start the next, so it does not go on
	// to accuse all members.
	sweepFor = 10 * time.Second
	// sweepTries bounds the accusations of one member in a sweep. Nodes hold different beats from before the failure, and each of
	// those may refute one. Among 64 members, three did so in a row.
	sweepTries = 8
	// massAnswers is at how many live members a sweep after a mass failure ends, and so how many nodes probe each member.
	massAnswers = 2
)

// sweep is the state of this node's search.
type sweep struct {
	deaths      int // since deathsSince
	deathsSince time.Time
	outageEnded time.Time // when a dead member last proved to be alive

	due     time.Time // start of the next sweep; zero if none is scheduled
	began   time.Time
	running bool
	mass    bool             // the sweep follows a mass failure
	target  *member          // the member to probe, or nil
	reached map[*member]bool // the members that have answered
	tries   map[*member]int  // accusations
}

// scheduleSweep is called when a member is declared dead.
func (t *Table) scheduleSweep(now time.Time) {
	s := &t.sweep
	if now.Sub(s.deathsSince) > massWindow {
		s.deaths, s.deathsSince = 0, now
	}
	s.deaths++
	switch {
	case t.isMassFailure():
		s.due = s.began.Add(massSweepGap)
		if s.due.Before(now) {
			s.due = now
		}
	case t.cfg.Trusting && t.period > sweepPeriod && s.due.IsZero() && s.deaths >= sweepDeaths:
		jitter := time.Duration(rank(t.self, 0) % uint64(t.period/sweepSpread))
		s.due = now.Add(max(jitter, s.began.Add(sweepPeriod).Sub(now)))
	}
}

func (t *Table) isMassFailure() bool {
	return t.sweep.deaths >= max(MaxQuorum, t.living()/massFraction)
}

// advanceSweep starts, continues or ends the sweep. It ends only after the verdicts on its suspects, because a refuted one must be
// probed again.
func (t *Table) advanceSweep(now time.Time) {
	s := &t.sweep
	if !s.due.IsZero() && !now.Before(s.due) {
		s.due, s.began, s.reached, s.tries = time.Time{}, now, map[*member]bool{}, map[*member]int{}
		s.running, s.mass = true, t.isMassFailure()
	}
	if !s.running {
		return
	}
	m, pastSuspect := t.nextTarget()
	switch {
	case s.mass && now.Sub(s.began) > sweepFor:
		m, s.running = nil, false
	case m == nil:
		s.running = pastSuspect
	case m != s.target:
		t.timers.advance(m, now)
	}
	if s.target = m; !s.running {
		s.reached, s.tries = nil, nil
	}
}

// nextTarget returns the first member after this node in the order of IDs that needs a probe, or nil, and whether it has passed a suspect.
// Only a sweep after a mass failure passes suspects: the cause may also be that this node cannot dial.
func (t *Table) nextTarget() (_ *member, pastSuspect bool) {
	answers := 0
	self, _ := t.find(t.self)
	for i := 1; i < len(t.order); i++ {
		switch m := t.order[(self+i)%len(t.order)]; m.status {
		case Alive:
			if !t.isSwept(m) {
				return m, pastSuspect
			}
			if answers++; answers == massAnswers || !t.sweep.mass {
				return nil, pastSuspect
			}
		case Suspect:
			if pastSuspect = true; !t.sweep.mass {
				return nil, true
			}
		}
	}
	return nil, pastSuspect
}

// isSwept reports whether m needs no probe, or no further one.
func (t *Table) isSwept(m *member) bool {
	s := &t.sweep
	switch {
	case s.reached[m], m.arrivals != nil, t.isUndialable(m):
		return true
	case s.tries[m] >= sweepTries || m.beatDue(m.verifier.index).After(s.began):
		if s.tries[m] > 0 {
			m.undialableIn = s.began
		}
		if m == s.target {
			m.probe = nil
		}
		return true
	}
	return false
}

// isUndialable reports whether an earlier sweep has shown that a failed probe of m means nothing. Such a member, for example one behind
// a NAT, would otherwise be suspected in every sweep. But it also hides its successors if it fails, so the evidence must be good.
func (t *Table) isUndialable(m *member) bool {
	s := &t.sweep
	switch {
	case !m.undialableIn.After(s.outageEnded): // the outage explains the failed probe
		return false
	case s.mass: // each mass failure is worth one more suspicion
		return s.began.Sub(m.undialableIn) < massWindow
	}
	return true
}
