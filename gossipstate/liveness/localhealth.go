package liveness

import (
	"cmp"
	"math"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// A node that is slow itself finds others slow. What shows it is counted, and stretches its patience: Lifeguard's local
// health multiplier (Dadgar, Phillips, Currey 2018: Lifeguard: Local Health Awareness for More Accurate Failure
// Detection, section IV-A; memberlist's awareness.go).

// maxIll bounds the ill health of this node, so that one that is permanently slow still finds the dead.
const maxIll = 3

// illFor is how long one sign of ill health lasts without a sign of good health (guess).
const illFor = 10 * time.Second

// health is what this node thinks of itself.
type health struct {
	ill    int // 0..maxIll
	better time.Time
}

func (h *health) worse(now time.Time) { h.ill, h.better = min(h.ill+1, maxIll), now.Add(illFor) }

func (h *health) well(now time.Time) { h.ill, h.better = max(h.ill-1, 0), now.Add(illFor) }

func (h *health) tick(now time.Time) {
	if h.ill > 0 && !now.Before(h.better) {
		h.well(now)
	}
}

// patient is d, stretched by ill health: 1 + ill/2 times. (Guess. Lifeguard and memberlist take 1 + ill, up to eight; here a
// quorum has to agree besides.)
func (h *health) patient(d time.Duration) time.Duration { return d + d*time.Duration(h.ill)/2 }

// allowance is how much of the silence of the neighbour m this node puts down to itself before it asks about m: MissedBeats more
// intervals for each sign of ill health but the first, which anybody has now and then. Every accusation is work for all. Where
// many nodes lack processor time together it is not enough: see Grace.
func (t *Table) allowance(m *member) time.Duration {
	if m.probe != nil {
		return 0 // it has waited
	}
	return time.Duration(max(t.health.ill-1, 0)) * MissedBeats * t.interval(m)
}

// Ill returns the ill health of this node, 0..3: all its timeouts are 1 + Ill/2 times as long. It rises by 1 with each pause of this
// process that was forgiven, each probe in which none of the peers that were asked answered in time, each own accusation
// that came too early and each quorum that accused this node; it falls by 1 with each probe that all answered, and every 10 s.
// From 2 on a neighbour may miss Ill times as many beats.
func (t *Table) Ill() int { return t.health.ill }

// suspicionTimeout is how long a suspicion lasts that count accusers hold, before it is death:
//
//	high - (high - low) * log(k+1) / log(K+1)    with k = count-1 confirmations of the first, K = MaxQuorum-1,
//	                                             high = 3/2 low
//
// and low from k = K on. Source: Lifeguard (as above), section IV-C, "Local Health Aware Suspicion", there with K = 3
// and high = 6 low: a quorum has to agree anyhow, so that less time will do (guess).
func suspicionTimeout(low time.Duration, count int) time.Duration {
	k := float64(min(max(count, 1), MaxQuorum) - 1)
	high := low * 3 / 2
	return high - time.Duration(float64(high-low)*math.Log(k+1)/math.Log(MaxQuorum))
}

// Every accusation is work for all members. Where they share too few cores that makes more beats late, and they accuse again: a
// storm that outlasts its cause (Bronson, Aghayev, Charapko, Zhu 2021: Metastable Failures in Distributed Systems). Ill health does
// not stop it, since each probe that is answered all the same takes some of that back. A node's own timers tell better: one that has to
// wait for the processor hears others late, and so do all that it shares the processor with. So it gives everybody time in proportion.

const (
	// lagMost is the most that one timer counts with, and lagSpan the longest time that it speaks for: a process that was stopped once
	// is not short of processor time.
	lagMost = 500 * time.Millisecond
	lagSpan = time.Second
	// The lag is a moving average with these time constants. It falls slowly, so that queues have run empty when grace ends.
	lagRise = 8 * time.Second
	lagFall = 32 * time.Second
	// lagUsual is worth no grace: a busy machine, or what one pause adds.
	lagUsual = lagMost / (lagRise / lagSpan)
	// gracePerLag is how often a beat may have to wait for the processor, behind all else that does (guess).
	gracePerLag = 128

	// MaxGrace bounds Grace, so that a node that is always short of processor time still finds the dead.
	MaxGrace = 30 * time.Second
)

// lag is how late the timers of this node go off.
type lag struct {
	mean time.Duration
	last time.Time // when the newest did
}

// Woke says that a timer that was due then has gone off now. Call it for each Tick that a timer has caused.
func (t *Table) Woke(due, now time.Time) {
	off := min(max(now.Sub(due), 0), lagMost) - t.lag.mean
	span := min(max(now.Sub(t.lag.last), 0), lagSpan)
	over := lagFall
	if off > 0 {
		over = lagRise
	}
	t.lag = lag{mean: t.lag.mean + off*span/over, last: now}
}

// Grace returns the time, 0..MaxGrace, that this node gives all others because it is short of processor time itself: 128 times what its
// timers are late by beyond 62.5 ms, on average. It ends within 70 s of its cause. The node waits so much longer before its first alarm
// and before it confirms a suspicion, and twice as much before its verdict, for what refutes takes as long again. A redial that is
// refused is reported at once, and RefusedTimeout stays.
func (t *Table) Grace() time.Duration { return min(max(t.lag.mean-lagUsual, 0)*gracePerLag, MaxGrace) }

// Accusations and what refutes them come on different ways. As a rule the refutation is sooner: it is a beat, which everybody passes on at
// once. But after a start or a partition it may be a digest among hundreds that a sync brings, or a beat under the anchor in that digest.
// So a node that is catching up puts its verdicts off, and one whose anchor others have missed says it again.

const (
	// The digests that syncs bring fill a leaky bucket, which is measured in the time that it takes to run empty.
	backlogEach  = 100 * time.Millisecond // a sync that loses a twentieth of its packets at 200 ms brings three in this time
	backlogUsual = time.Second            // so much is the repair of rumors that were lost
	backlogMax   = 5 * time.Second        // what is over backlogUsual bridges the pause between two syncs
)

// synced notes that a digest came late.
func (t *Table) synced(now time.Time) {
	t.backlog = now.Add(min(max(0, t.backlog.Sub(now))+backlogEach, backlogMax))
}

// catchUp is the longest that one reason puts a verdict off. It grows with the members, as the background period does.
func (t *Table) catchUp() time.Duration { return min(t.period, MaxCatchUp) }

// putOff is for how long m stays suspect at least, because what is held against it may have been refuted already: while syncs bring
// much, and for a far member that is said to be silent, when this node has just started or was cut off. The accusation is then from
// its disk, or from a peer that is behind itself; neighbours that are further know of none, and send no beat for it. A port that has
// refused this node itself is no hearsay.
func (t *Table) putOff(m *member, refused bool) time.Duration {
	if refused && t.hasty(m) {
		return 0
	}
	d := min(t.backlog.Add(-backlogUsual).Sub(m.suspected), t.catchUp())
	if refused || m.arrivals != nil {
		return d
	}
	return max(d, cmp.Or(t.joined, t.begun).Add(t.catchUp()).Sub(m.suspected))
}

// belated is for how long m stays suspect at least, because a quorum came together only well after timeout, which then begins anew. The
// last accusation need not be new for coming late: when a cut heals, those from different corners of one side meet, and sooner than the
// beats of the other side are back. It ends with catchUp, or an accuser that comes and goes could keep the dead suspect.
func (t *Table) belated(m *member, timeout time.Duration, refused bool) time.Duration {
	without := m.lacked.Sub(m.suspected)
	if refused || without <= timeout+t.cfg.SuspicionMin || without >= t.catchUp() {
		return 0
	}
	return min(without+timeout, t.catchUp())
}

// cutOff says whether c, a charge against m, may come from behind a cut that has just healed: its accuser was dead here. Then it says
// nothing about m, who may not even have heard of it yet, as a sync carries it one hop at a time. No cut makes a port refuse. And a
// charge against this node itself is to be answered all the sooner: it is dead on the other side.
func (t *Table) cutOff(m *member, c *charge, now time.Time) bool {
	return !c.Refused && m.owner != t.self && now.Before(c.by.witness)
}

// fellSilent notes that m has become suspect. If it is a neighbour it may be behind a cut, and accuse this node there. That does not
// depend on who accuses it here: as a rule others are sooner, and this node has nothing to add.
func (t *Table) fellSilent(m *member) {
	m.parted = m.parted || m.arrivals != nil || t.sources[m.owner].neighbour
}

// returned notes that m is heard of, before its member.heard says so. If it has missed this node's anchor, so have all that were cut
// off with it: see MustSign.
func (t *Table) returned(m *member) {
	if m.parted && !t.anchored.IsZero() && m.heard.Before(t.anchored.Add(t.cfg.SuspicionMin)) { // a rumor takes its time
		t.anchorOwed = true
	}
	m.parted = false
}

// reunion is the return of a neighbour that was suspect for long enough to die, and has not restarted.
type reunion struct {
	with wire.ID
	at   time.Time
}

// reunited notes that the process m, which was suspect or dead, is back. One neighbour may have slept. With a second one it is likelier
// that this node was cut off: then it is as far behind as after a start, and accusations from other corners of its side may come sooner
// than what refuted them long ago. Verdicts get their turn between two such waits, or two neighbours could put them off for good.
func (t *Table) reunited(m *member, now time.Time) {
	if m.arrivals == nil || now.Sub(m.suspected) <= t.cfg.SuspicionMin+m.digest.BeatInterval {
		return
	}
	second := t.reunion.with != m.owner && now.Sub(t.reunion.at) < t.catchUp()
	if second && now.Sub(t.joined) > t.catchUp()+t.cfg.SuspicionMin {
		t.joined = now
	}
	t.reunion = reunion{m.owner, now}
}
