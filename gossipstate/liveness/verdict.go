// This file holds the derivation of a member's status from the accusations against it: quorum, suspicion timeout and
// the connection-refused fast path.

package liveness

import (
	"fmt"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// tally counts the accusations against one member.
type tally struct {
	current int // current accusations whose accuser is not ignored; any makes the member suspect
	counted int // of those, confirmed ones by live accusers and not from a partition; these form the quorum
	refused int // of counted, reports of a refused connection by accusers that were never ignored: see verdictTimeout
}

// tally counts the accusations against m. Those of new members count only beside one of a member that is past probation,
// which may be this node. New identities thus cannot form a quorum, but can complete one.
func (t *Table) tally(m *member, now time.Time) (n tally) {
	if m.suspicion == nil {
		return n
	}
	established := false
	for i := range m.suspicion.entries {
		c := &m.suspicion.entries[i]
		if !t.isCurrent(m, c) || now.Before(c.by.ignoredUntil) {
			continue
		}
		n.current++
		if c.Early || c.by.status != Alive || t.fromPartition(m, c, now) {
			continue
		}
		n.counted++
		established = established || t.pastProbation(c.by, now)
		if c.Refused && c.by.ignoredUntil.IsZero() {
			n.refused++
		}
	}
	if !established {
		return tally{current: n.current}
	}
	return n
}

// pastProbation reports whether m has been known for Probation, or was first seen during this node's own first
// Probation.
func (t *Table) pastProbation(m *member, now time.Time) bool {
	return m.owner == t.self || m.firstSeen.Sub(t.started) <= Probation || now.Sub(m.firstSeen) >= Probation
}

// quorum returns the number of accusers needed to declare m dead: max(1, min(MaxQuorum, n)), where n is the number of
// live members other than m.
//
// A suspect counts as live until its own suspicion timeout has expired. If it never counted, one malicious node could
// shrink the quorum to one by accusing everyone. If it always counted, two dead members would each wait for the other's
// accusation. Members that this node would accuse if its list were not full do not count, nor do read-only ones.
func (t *Table) quorum(m *member, now time.Time) int {
	n := t.counts[Alive] - t.unlisted - t.countReadOnly(m)
	if m.status == Alive && !m.unlisted {
		n--
	}
	if n >= MaxQuorum {
		return MaxQuorum
	}
	for _, other := range t.order {
		if t.readOnly[other.owner] {
			continue
		}
		if other.status == Suspect && other != m && !t.timedOut(other, now) {
			n++
		}
	}
	return max(1, min(MaxQuorum, n))
}

// timedOut reports whether the suspect m would be dead if it had enough accusers.
func (t *Table) timedOut(m *member, now time.Time) bool {
	n := t.tally(m, now)
	return n.counted > 0 && now.Sub(m.suspected) >= t.verdictTimeout(m, n.refused == n.counted)
}

// verdictTimeout returns how long m stays suspect before it is declared dead. That is SuspicionMin if its port refuses
// connections. Otherwise one beat interval is added, because the silence may have begun an interval before m stopped. The
// result is at least MissedBeats intervals, unless refusedTimeout applies: see fastPath.
func (t *Table) verdictTimeout(m *member, refused bool) time.Duration {
	if refused && t.fastPath(m) {
		return refusedTimeout
	}
	timeout := t.cfg.SuspicionMin
	if !refused {
		timeout += m.digest.BeatInterval
	}
	return max(timeout, MissedBeats*m.digest.BeatInterval)
}

// judge derives the status of m from the accusations against it.
func (t *Table) judge(m *member, now time.Time) []Transition {
	if m.owner == t.self || m.status != Alive && m.status != Suspect {
		return nil
	}
	n := t.tally(m, now)
	switch {
	case m.status == Alive && n.current == 0:
		return nil
	case m.status == Alive:
		m.suspected = now
	case n.current == 0:
		return t.setStatus(m, Alive, transitionDetails{reason: "no accusations remain"}, now)
	}
	need := t.quorum(m, now)
	// The quorum counts as refused if enough accusers report a refusal, whatever the others report.
	refused := n.refused >= need
	if refused {
		t.checkPort(m, now)
	}
	if n.counted < need {
		m.noQuorumAt = now
	}
	timeout := t.verdictTimeout(m, refused)
	timeout = max(timeout, t.catchUpDelay(m, refused), t.lateQuorumDelay(m, timeout, refused))
	if m.status == Alive {
		return t.setStatus(m, Suspect, t.describeSuspicion(m, n, need, timeout, now), now)
	}
	t.verify(m, timeout, now)
	if n.counted < need || now.Sub(m.suspected) < timeout {
		return nil
	}
	if t.mayBeRefuted(m, now) || t.awaitsVerification(m, now) {
		return nil
	}
	return t.setStatus(m, Dead, t.describeSuspicion(m, n, need, timeout, now), now)
}

// describeSuspicion explains why m is suspect or dead.
func (t *Table) describeSuspicion(m *member, n tally, need int, timeout time.Duration, now time.Time) transitionDetails {
	w := transitionDetails{timeout: timeout, accusers: t.accusers(m, now)}
	w.phi, _ = t.phi(m, now)
	w.reason = fmt.Sprintf("accused by %d, confirmed by %d of %d needed", n.current, n.counted, need)
	if n.refused > 0 {
		w.reason += fmt.Sprintf(", connection refused to %d", n.refused)
	}
	if t.ownAccusation(m) != nil {
		w.reason += "; " + t.evidence(m, now)
	}
	return w
}

// accusers returns the authors of the valid accusations against m, sorted and at most MaxNamed.
func (t *Table) accusers(m *member, now time.Time) []wire.ID {
	if m.suspicion == nil {
		return nil
	}
	var all []wire.ID
	for i := range m.suspicion.entries {
		if c := &m.suspicion.entries[i]; len(all) < MaxNamed && t.isCurrent(m, c) && !now.Before(c.by.ignoredUntil) {
			all = append(all, c.by.owner)
		}
	}
	return all
}

// MustSign reports whether the caller must sign a new digest in the topic "members" immediately. It returns true at
// most once per half SuspicionMin, in two cases:
//   - An accusation that counts towards a quorum names this node. The next beat refutes it too, but under packet loss a
//     rumor spreads faster, and other nodes are about to confirm the suspicion.
//   - A member has returned that was unreachable when this node created its chain. It cannot verify beats without the
//     anchor.
func (t *Table) MustSign(now time.Time) bool {
	now = t.observe(now)
	m := t.members[t.self]
	if m == nil || m.status != Alive || now.Before(t.nextSignAt) {
		return false
	}
	if t.tally(m, now).counted == 0 && !t.anchorOwed {
		return false
	}
	t.nextSignAt, t.anchorOwed = now.Add(t.cfg.SuspicionMin/2), false
	t.counters.SignedToRefute++
	return true
}

// recount updates the counts after a member changed status. The status 0 means not in the table.
func (t *Table) recount(from, to Status) {
	t.counts[from]--
	t.counts[to]++
	t.counts[0] = 0
	period := t.cfg.backgroundPeriod(t.living())
	if period < t.period { // all indirectly monitored members become due sooner, for checks and for forgetting
		t.timersStale, t.forgetAt = true, time.Time{}
	}
	t.period = period
	t.checks.SetBurstAt(t.last, max(checkBurst, len(t.order)))
}

// living returns the number of members from which proofs of life are expected.
func (t *Table) living() int { return t.counts[Alive] + t.counts[Suspect] }

// interval returns the time within which a proof of life of m is expected.
func (t *Table) interval(m *member) time.Duration {
	if m.arrivals != nil {
		return m.digest.BeatInterval
	}
	return max(t.period, m.digest.BeatInterval)
}

// phi returns the suspicion level of m at now, and the silence that it is based on. Both are 0 for members that are not
// judged by their silence.
func (t *Table) phi(m *member, now time.Time) (float64, time.Duration) {
	if m.status == 0 || m.status == Left || m.owner == t.self {
		return 0, 0
	}
	silence := now.Sub(m.silentSince)
	if m.arrivals != nil {
		return m.arrivals.phi(silence), silence
	}
	mean := t.interval(m)
	return phi(silence, mean, minSpread(mean)), max(0, silence)
}

// evidence describes this node's own cause of suspicion against m in human-readable form.
func (t *Table) evidence(m *member, now time.Time) string {
	silence := seconds(now.Sub(m.silentSince))
	switch m.cause {
	case refused:
		return "connection refused"
	case unanswered:
		return "connection lost, redial unanswered"
	case swept:
		return "no answer to a probe after another member died"
	case indirect:
		return "no sign of life relayed for " + silence
	default:
		return "no beat for " + silence
	}
}

// refute ends the suspicion or death of m after a proof of life from the peer from. Unless the proof is m's own direct
// beat, m stops being directly monitored: its beats evidently do not reach this node directly, and their absence would
// only cause another accusation.
func (t *Table) refute(m *member, phi float64, from wire.ID, reason string, now time.Time) []Transition {
	t.counters.Refuted++
	if m.status == Dead {
		t.counters.Resurrected++
		m.countsFrom = now.Add(t.catchUpLimit())
		t.sweep.outageEnded = now
	}
	t.recordRecovery(m, now)
	if from != m.owner {
		m.arrivals = nil
	}
	m.refuter, m.refuted = from, now
	return t.setStatus(m, Alive, transitionDetails{phi: phi, reason: reason, refuter: from}, now)
}

// transitionDetails holds the fields of a Transition other than the statuses.
type transitionDetails struct {
	phi       float64
	reason    string
	timeout   time.Duration
	accusers  []wire.ID
	refuter   wire.ID
	inherited bool
}

// setStatus changes the status of m. All status changes go through it.
func (t *Table) setStatus(m *member, to Status, w transitionDetails, now time.Time) []Transition {
	from := m.status
	if from == to {
		return nil
	}
	switch to {
	case Suspect:
		t.counters.Suspected++
		t.markSeparated(m)
	case Dead:
		t.counters.Died++
		if !w.inherited {
			t.scheduleSweep(now)
		}
	case Left:
		t.counters.Departed++
		m.arrivals, m.probe = nil, nil
		t.withdraw(m)
		if m.owner == t.self {
			t.withdrawAll()
		}
	}
	t.recount(from, to)
	t.clearUnlisted(m)
	m.status, m.since = to, now
	if at := t.forgettableAt(m); at.Before(t.forgetAt) {
		t.forgetAt = at
	}
	t.timers.advance(m, now)
	if to == Dead || to == Left {
		t.dequeueRelay(m) // beats of dead and departed members are not relayed
	} else {
		t.enqueueRelay(m)
	}
	tr := Transition{
		Owner: m.owner, From: from, To: to, Phi: w.phi, Accusers: w.accusers, Timeout: w.timeout, Refuter: w.refuter,
		Reason: w.reason, At: now, Inherited: w.inherited,
	}
	m.recordTransition(tr)
	return []Transition{tr}
}

// seconds formats a duration for display.
func seconds(d time.Duration) string { return fmt.Sprintf("%.1fs", d.Seconds()) }

// A killed process should be declared dead everywhere within a second, which is less time than a healthy member needs
// to refute an accusation. Other nodes' reports are therefore not enough for this fast path: when a quorum reports a
// refused connection, each node dials the member itself.

const (
	checkRate  = 1  // verification dials per second; limited because a member can advertise any address (guess)
	checkBurst = 64 // or one for each member, since many may fail together
)

// fastPath reports whether refusedTimeout may apply to m, which requires that this node has itself been refused by m's
// port.
func (t *Table) fastPath(m *member) bool {
	return t.cfg.Trusting && (m.redialCause == refused || m.refuses)
}

// checkPort queues a dial to verify a quorum's report that m's port refuses connections. Unless the report proves true,
// it dials at most once per Probation. Otherwise malicious accusers could make every node handshake with m continually.
func (t *Table) checkPort(m *member, now time.Time) {
	if !t.cfg.Trusting || t.fastPath(m) || now.Before(m.checkAt) || !t.canQueueProbe() {
		return
	}
	if !t.checks.AllowN(now, 1) {
		t.counters.ProbesFull++
		return // with a later Tick
	}
	m.checkAt = now.Add(Probation)
	t.queueProbe(Probe{Owner: m.owner, Dial: true, Deadline: now.Add(DialTimeout)})
}

// portRefused records that m's port refused this node's own dial.
func (m *member) portRefused() { m.refuses, m.checkAt = true, time.Time{} }
