package liveness

import "time"

// A process that was killed should be dead everywhere within a second, which is sooner than a member that is well can answer. So nobody's
// word is enough for that: a node that a quorum tells of a closed port dials the member itself.

const (
	checkRate  = 1  // dials a second on the word of others: members who lie about themselves choose where they go (guess)
	checkBurst = 64 // at one time: a rack that fails
)

// hasty says whether RefusedTimeout may count for m: nothing listens on its port, as this node has seen itself.
func (t *Table) hasty(m *member) bool { return t.cfg.Trusting && (m.grounds == refused || m.refuses) }

// checkPort has this node dial m, whose port a quorum says refuses. Unless that is true it does so once in Probation: else liars could
// have everybody shake hands with m all the time.
func (t *Table) checkPort(m *member, now time.Time) {
	if !t.cfg.Trusting || t.hasty(m) || now.Before(m.checkAt) || !t.roomForProbe() {
		return
	}
	if !t.checks.AllowN(now, 1) {
		t.counters.ProbesFull++
		return // with a later Tick
	}
	m.checkAt = now.Add(Probation)
	t.put(Probe{Owner: m.owner, Dial: true, Deadline: now.Add(DialTimeout)})
}

// portRefused notes that the port of m has refused this node's own dial.
func (m *member) portRefused() { m.refuses, m.checkAt = true, time.Time{} }
