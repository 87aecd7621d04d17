// This file holds the probe with which a node of an untrusted network verifies the accusations of others.
//
// A refutation travels only as far as the accusation has. Accusers that send their lists to one node alone, or whose
// state other nodes have no memory for, are therefore never refuted. So a verdict needs evidence that this node has
// gathered itself: its own accusation, a failed probe, or a suspicion that has outlasted MissedBeats expected proofs of life.

package liveness

import "time"

// verification is this node's probe of a suspect that it does not accuse itself.
type verification struct {
	of       Proof     // the member's newest proof of life when the probe began
	deadline time.Time // of the probe
	reached  bool      // the member answered this node's own dial
	slot     time.Time // when the rate limit allows the next probe; zero if none is reserved
}

// needsVerification reports whether only the word of untrusted members would make m dead once it has been suspect for
// that long.
func (t *Table) needsVerification(m *member, suspectFor time.Duration) bool {
	if t.cfg.Trusting || t.ownAccusation(m) != nil {
		return false
	}
	return suspectFor < MissedBeats*t.interval(m)
}

// verify probes the suspect m once per proof of life. The probe ends when timeout does, so it delays no verdict, and
// accusations that are refuted in the usual time cause no dial.
func (t *Table) verify(m *member, timeout time.Duration, now time.Time) {
	if !t.needsVerification(m, timeout) || now.Sub(m.suspected) < timeout-DialTimeout {
		return
	}
	if m.verification == nil {
		m.verification = &verification{}
	}
	v := m.verification
	if v.of == m.proof() {
		return
	}
	// Members wait in turn and hold one slot each, so that a few hostile ones cannot use up the rate limit.
	if v.slot.IsZero() {
		v.slot = now.Add(t.checks.ReserveN(now, 1).DelayFrom(now))
	}
	if now.Before(v.slot) || !t.canQueueProbe() {
		return
	}
	*v = verification{of: m.proof(), deadline: now.Add(DialTimeout)}
	t.queueProbe(Probe{Owner: m.owner, Via: t.via(m), Question: m.question(), Dial: true, Deadline: v.deadline})
}

// recordDial records the result of this node's own dial of m. A neighbour's answer is not recorded: only a newer beat from
// it shows that m is alive.
func (m *member) recordDial(answer Answer) {
	v := m.verification
	if v == nil || v.reached {
		return
	}
	switch answer {
	case Reached:
		v.reached = true
	case NotDialled:
		v.of, v.slot = Proof{}, v.deadline // the probe is repeated, and has not used its share of the rate
	}
}

// awaitsVerification reports whether the verdict on m must wait for evidence of this node's own.
func (t *Table) awaitsVerification(m *member, now time.Time) bool {
	if !t.needsVerification(m, now.Sub(m.suspected)) {
		return false
	}
	v := m.verification
	if v == nil || v.of != m.proof() { // not probed yet
		return true
	}
	return v.reached || now.Before(v.deadline)
}
