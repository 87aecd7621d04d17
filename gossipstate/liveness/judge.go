package liveness

import (
	"fmt"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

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
