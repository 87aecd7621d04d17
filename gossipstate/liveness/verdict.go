package liveness

import (
	"fmt"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// tally is what speaks against one member.
type tally struct {
	standing int // accusations by members that are not ignored: suspicion
	counted  int // those of them by live accusers that are no newcomers, and neither early nor from behind a cut: towards death
	refused  int // those of counted that say "refused", by accusers who were never ignored: see patience
}

func (t *Table) tally(m *member, now time.Time) (n tally) {
	if m.docket == nil {
		return n
	}
	for i := range m.docket.charges {
		c := &m.docket.charges[i]
		if !t.standing(m, c) || now.Before(c.by.ignored) {
			continue
		}
		n.standing++
		if c.Early || c.by.status != Alive || !t.seasoned(c.by, now) || t.cutOff(m, c, now) {
			continue
		}
		n.counted++
		if c.Refused && c.by.ignored.IsZero() {
			n.refused++
		}
	}
	return n
}

// seasoned says whether m is no newcomer: known for Probation, or since this node's own first Probation.
func (t *Table) seasoned(m *member, now time.Time) bool {
	return m.owner == t.self || m.known.Sub(t.begun) <= Probation || now.Sub(m.known) >= Probation
}

// quorum is how many accusers make m dead: max(1, min(MaxQuorum, n)) for n live members other than m. A suspect is one of
// them until its own suspicion has lasted as long as it must: if it were none, one liar that suspects everybody would make
// quorums of one; if it stayed one, two dead members would wait for each other's word. Whom this node would accuse if its
// list were not full is none.
func (t *Table) quorum(m *member, now time.Time) int {
	n := t.counts[Alive] - t.unlisted
	if m.status == Alive && !m.unlisted {
		n--
	}
	if n >= MaxQuorum {
		return MaxQuorum
	}
	for _, other := range t.order {
		if other.status == Suspect && other != m && !t.ripe(other, now) {
			n++
		}
	}
	return max(1, min(MaxQuorum, n))
}

// ripe says whether only the number of accusers keeps the suspect m from being dead.
func (t *Table) ripe(m *member, now time.Time) bool {
	n := t.tally(m, now)
	return n.counted > 0 && now.Sub(m.suspected) >= t.patience(m, n.counted, n.refused == n.counted)
}

// patience is how long m is suspect before it is dead: see suspicionTimeout. The least is SuspicionMin when nothing listens on its port. Otherwise
// the silence may have begun one interval before whatever stopped m, so that one is added. It is never less than MissedBeats
// intervals, and twice Grace comes on top. When the whole quorum was refused, and this node too, it may be RefusedTimeout: see hasty.
func (t *Table) patience(m *member, count int, refused bool) time.Duration {
	if refused && t.hasty(m) {
		return t.health.patient(RefusedTimeout)
	}
	low := t.cfg.SuspicionMin
	if !refused {
		low += m.digest.BeatInterval
	}
	return t.health.patient(suspicionTimeout(max(low, MissedBeats*m.digest.BeatInterval), count)) + 2*t.Grace()
}

// judge draws the status of m from what is held against it.
func (t *Table) judge(m *member, now time.Time) []Transition {
	if m.owner == t.self || m.status != Alive && m.status != Suspect {
		return nil
	}
	n := t.tally(m, now)
	switch {
	case m.status == Alive && n.standing == 0:
		return nil
	case m.status == Alive:
		m.suspected = now
	case n.standing == 0:
		return t.become(m, Alive, why{reason: "no accusation is left"}, now)
	}
	need := t.quorum(m, now)
	// The quorum is refused when enough of the accusers were, whatever others say.
	refused := n.refused >= need
	if refused {
		t.checkPort(m, now)
	}
	if n.counted < need {
		m.lacked = now
	}
	timeout := t.patience(m, n.counted, refused)
	timeout = max(timeout, t.putOff(m, refused), t.belated(m, timeout, refused))
	if m.status == Alive {
		return t.become(m, Suspect, t.grievance(m, n, need, timeout, now), now)
	}
	if n.counted < need || now.Sub(m.suspected) < timeout || t.mayBeRefuted(m, now) {
		return nil
	}
	return t.become(m, Dead, t.grievance(m, n, need, timeout, now), now)
}

// grievance says why m is suspect or dead.
func (t *Table) grievance(m *member, n tally, need int, timeout time.Duration, now time.Time) why {
	w := why{timeout: timeout, accusers: t.accusers(m, now)}
	w.phi, _ = t.phi(m, now)
	w.reason = fmt.Sprintf("accused by %d, %d of %d count", n.standing, n.counted, need)
	if n.refused > 0 {
		w.reason += fmt.Sprintf(", %d refused", n.refused)
	}
	if t.own(m) != nil {
		w.reason += "; " + t.evidence(m, now)
	}
	return w
}

// accusers are those whose accusations of m stand, in order of owner, at most MaxNamed.
func (t *Table) accusers(m *member, now time.Time) []wire.ID {
	if m.docket == nil {
		return nil
	}
	var all []wire.ID
	for i := range m.docket.charges {
		if c := &m.docket.charges[i]; len(all) < MaxNamed && t.standing(m, c) && !now.Before(c.by.ignored) {
			all = append(all, c.by.owner)
		}
	}
	return all
}

// MustSign says whether this node has to sign a new digest on "members" at once, because a member that counts accuses it: its next
// beat answers too, but where packets are lost a rumor is sooner everywhere, and others are about to confirm the suspicion. Or because
// a member is back that was away when this node made its chain: who lacks the anchor cannot check a beat. It is true at most once in half
// a suspicion timeout; the caller acts on it.
func (t *Table) MustSign(now time.Time) bool {
	now = t.observe(now)
	m := t.members[t.self]
	if m == nil || m.status != Alive || now.Before(t.signed) {
		return false
	}
	if t.tally(m, now).counted > 0 {
		t.health.worse(now)
	} else if !t.anchorOwed {
		return false
	}
	t.signed, t.anchorOwed = now.Add(t.cfg.SuspicionMin/2), false
	t.counters.SignedToRefute++
	return true
}

// observe notes that an input came at now and returns the time to use for it. A pause before it that this node must have
// slept through is taken out of everyone's silence and out of all that has a deadline.
func (t *Table) observe(now time.Time) time.Time {
	gap := now.Sub(t.last)
	if gap <= 0 {
		return t.last
	}
	t.last = now
	if gap <= t.cfg.sleepGap() {
		return now
	}
	t.counters.Slept++
	t.health.worse(now)
	for _, m := range t.order {
		m.quiet = m.quiet.Add(gap)
		m.suspected, m.lacked = m.suspected.Add(gap), m.lacked.Add(gap)
		m.hold = m.hold.Add(gap)
		if m.probe != nil {
			m.probe.began, m.probe.until = m.probe.began.Add(gap), m.probe.until.Add(gap)
		}
		if m.arrivals != nil {
			m.arrivals.broken = true
		}
	}
	return now
}

// recount notes that a member went from one status to another; 0 is none.
func (t *Table) recount(from, to Status) {
	t.counts[from]--
	t.counts[to]++
	t.counts[0] = 0
	period := t.cfg.backgroundPeriod(t.living())
	if period < t.period { // all far members are judged sooner, and forgotten
		t.anew, t.forgetAt = true, time.Time{}
	}
	t.period = period
}

// living counts the members of whom signs of life are expected.
func (t *Table) living() int { return t.counts[Alive] + t.counts[Suspect] }

// interval is the time within which a sign of life of m is expected.
func (t *Table) interval(m *member) time.Duration {
	if m.arrivals != nil {
		return m.digest.BeatInterval
	}
	return max(t.period, m.digest.BeatInterval)
}

// phi returns the suspicion level of m at now and the silence that counts for it, both 0 for who is not judged by silence.
func (t *Table) phi(m *member, now time.Time) (float64, time.Duration) {
	if m.status == 0 || m.status == Left || m.owner == t.self {
		return 0, 0
	}
	silence := now.Sub(m.quiet)
	if m.arrivals != nil {
		return m.arrivals.phi(silence), silence
	}
	if m.verifier.index == 0 {
		silence -= time.Duration(len(t.order)) * time.Second * wire.MaxStrand / 2 / HashRate
	}
	mean := t.interval(m)
	return phi(silence, mean, minSpread(mean)), max(0, silence)
}

// evidence says for people what this node itself has against m.
func (t *Table) evidence(m *member, now time.Time) string {
	silence := seconds(now.Sub(m.quiet))
	switch m.cause {
	case refused:
		return "connection refused"
	case unanswered:
		return "connection lost, redial unanswered"
	case far:
		return "no sign of life relayed for " + silence
	default:
		return "no beat for " + silence
	}
}

// revive ends a suspicion or a death, by what came from the peer from. One that is heard of in another way than by its own
// direct beat is no longer watched: its beats do not reach this node directly, and their absence would only accuse it again.
func (t *Table) revive(m *member, phi float64, from wire.ID, reason string, now time.Time) []Transition {
	t.counters.Refuted++
	if m.status == Dead {
		t.counters.Resurrected++
		m.witness = now.Add(t.catchUp())
	}
	t.reunited(m, now)
	if from != m.owner {
		m.arrivals = nil
	}
	m.refuter, m.refuted = from, now
	return t.become(m, Alive, why{phi: phi, reason: reason, refuter: from}, now)
}

// why is what a transition says beside the statuses: see there.
type why struct {
	phi      float64
	reason   string
	timeout  time.Duration
	accusers []wire.ID
	refuter  wire.ID
}

// become changes the status of m. It is the only place that does.
func (t *Table) become(m *member, to Status, w why, now time.Time) []Transition {
	from := m.status
	if from == to {
		return nil
	}
	switch to {
	case Suspect:
		t.counters.Suspected++
		t.fellSilent(m)
	case Dead:
		t.counters.Died++
	case Left:
		t.counters.Departed++
		m.arrivals, m.probe = nil, nil
		t.withdraw(m)
		if m.owner == t.self {
			t.withdrawAll()
		}
	}
	t.recount(from, to)
	t.relist(m)
	m.status, m.since = to, now
	if at := t.forgettable(m); at.Before(t.forgetAt) {
		t.forgetAt = at
	}
	t.agenda.hurry(m, now)
	if to == Dead || to == Left {
		t.unwait(m) // their beats are not relayed
	} else {
		t.wait(m)
	}
	tr := Transition{
		Owner: m.owner, From: from, To: to, Phi: w.phi, Accusers: w.accusers, Timeout: w.timeout, Refuter: w.refuter,
		Reason: w.reason, At: now,
	}
	m.tell(tr)
	return []Transition{tr}
}

// seconds renders a duration for people.
func seconds(d time.Duration) string { return fmt.Sprintf("%.1fs", d.Seconds()) }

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
