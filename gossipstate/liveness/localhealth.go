// This file holds the rules that delay accusations and verdicts when this node's own view is unreliable: the local
// health score, the scheduling-lag allowance, and catching up after a start or a partition.

package liveness

import (
	"cmp"
	"math"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/load"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// A slow node sees other nodes as slow. It therefore counts signs of its own slowness and extends its timeouts
// accordingly. This is Lifeguard's local health multiplier (Dadgar, Phillips, Currey 2018: Lifeguard: Local Health
// Awareness for More Accurate Failure Detection, section IV-A; memberlist's awareness.go).

// maxHealthScore bounds the local health score, so that a permanently slow node still detects failures.
const maxHealthScore = 3

// healthDecay is the time after which the score drops by one if nothing else changes it (guess).
const healthDecay = 10 * time.Second

// localHealth tracks the local health score. Higher is worse.
type localHealth struct {
	score   int // 0..maxHealthScore
	decayAt time.Time
}

func (h *localHealth) worsen(now time.Time) {
	h.score, h.decayAt = min(h.score+1, maxHealthScore), now.Add(healthDecay)
}

func (h *localHealth) improve(now time.Time) {
	h.score, h.decayAt = max(h.score-1, 0), now.Add(healthDecay)
}

func (h *localHealth) tick(now time.Time) {
	if h.score > 0 && !now.Before(h.decayAt) {
		h.improve(now)
	}
}

// scale multiplies d by 1 + score/2 (guess). Lifeguard and memberlist use 1 + score, up to eight, but here a quorum
// must also agree.
func (h *localHealth) scale(d time.Duration) time.Duration { return d + d*time.Duration(h.score)/2 }

// healthAllowance returns how much of neighbour m's silence this node attributes to its own slowness before probing m.
// It is MissedBeats intervals for each point of the score after the first, which any node has now and then. The delay
// is worthwhile because every accusation creates work for all members. It is not enough when many nodes are starved of
// CPU at once: see Grace.
func (t *Table) healthAllowance(m *member) time.Duration {
	if m.probe != nil {
		return 0 // the allowance has already been used
	}
	return time.Duration(max(t.health.score-1, 0)) * MissedBeats * t.interval(m)
}

// Ill returns the local health score of this node, from 0 (healthy) to 3. All timeouts are multiplied by 1 + Ill/2.
// From a score of 2, a neighbour may also miss Ill times as many beats.
//
// The score rises by 1 for each pause of this process, each probe that no peer answered in time, each premature
// accusation by this node, and each time that it must refute a confirmed accusation (see MustSign). It falls by 1 for
// each probe that all peers answered, and every 10 s.
func (t *Table) Ill() int { return t.health.score }

// suspicionTimeout returns how long a member with count accusers stays suspect before it is declared dead:
//
//	high - (high - low) * log(k+1) / log(K+1)    with k = count-1 confirmations, K = MaxQuorum-1,
//	                                             high = 3/2 low
//
// For k >= K the result is low. The formula is from Lifeguard (see above), section IV-C, "Local Health Aware
// Suspicion", which uses K = 3 and high = 6 low. A shorter time is enough here because a quorum must agree in any case
// (guess).
func suspicionTimeout(low time.Duration, count int) time.Duration {
	k := float64(min(max(count, 1), MaxQuorum) - 1)
	high := low * 3 / 2
	return high - time.Duration(float64(high-low)*math.Log(k+1)/math.Log(MaxQuorum))
}

// Every accusation creates work for all members. If they share too few cores, that work delays more beats and causes
// more accusations, in a storm that outlasts its cause (Bronson, Aghayev, Charapko, Zhu 2021: Metastable Failures in
// Distributed Systems). The local health score does not stop this, because every answered probe lowers the score again.
// Timer lag is a better signal: a node that waits for the CPU receives beats late, and so do all nodes that share the
// CPU with it. A node therefore gives all members extra time in proportion to its own lag.

// MaxGrace is the maximum scheduling-lag allowance (see Grace), so that a node under permanent CPU starvation still detects failures.
const MaxGrace = load.MaxGrace

// SurgeGrace is the allowance that Surge gives at first (guess).
const SurgeGrace = 8 * time.Second

// Woke records a scheduling-lag sample: a timer set for due fired at now. Call it for each Tick that a timer triggers.
func (t *Table) Woke(due, now time.Time) {
	t.meter.Woke(due, 0, now)
	t.woke, t.grace = now, t.meter.Grace()
}

// Surge reports that this process has just waited long for a CPU, which delays beats sooner than timers show it. It raises the allowance
// to at least SurgeGrace. Unless timers do fire late, the allowance is back at 0 within 25 s.
func (t *Table) Surge() {
	t.meter.Woke(t.woke, load.Starved, t.woke)
	t.grace = t.meter.Grace()
}

// SetGrace sets the allowance, limited to 0..MaxGrace. It replaces Woke and Surge for a caller that measures its own scheduling lag.
func (t *Table) SetGrace(grace time.Duration) { t.grace = min(max(grace, 0), MaxGrace) }

// Grace returns the scheduling-lag allowance: the extra time, from 0 to MaxGrace, that this node gives all members
// while it is starved of CPU. It is 128 times the amount by which the average timer lag exceeds 62.5 ms, and returns to
// 0 within 70 s after the starvation ends.
//
// The allowance delays initial accusations and confirmations. Dead verdicts are delayed by twice as much, because the
// refutation is delayed too. A refused redial is still reported immediately, and RefusedTimeout is not extended.
func (t *Table) Grace() time.Duration { return t.grace }

// Accusations and their refutations travel by different paths. The refutation is usually faster, because it is a beat
// that every node forwards immediately. After a start or a partition, however, it may be one digest among hundreds in a
// sync, or a beat under the anchor in that digest. A node that is catching up therefore delays its verdicts, and a node
// whose anchor others have missed announces it again.

const (
	// Digests received by sync fill a leaky bucket, whose level is measured as the time that it takes to drain.
	backlogEach   = 100 * time.Millisecond // per digest; a sync at 200 ms latency and 5 % loss delivers three in this time
	backlogNormal = time.Second            // the normal level, from recovering lost rumors
	backlogMax    = 5 * time.Second        // the excess over backlogNormal bridges the gap between two syncs
)

// recordLateDigest adds a digest that arrived late to the backlog.
func (t *Table) recordLateDigest(now time.Time) {
	t.backlog = now.Add(min(max(0, t.backlog.Sub(now))+backlogEach, backlogMax))
}

// catchUpLimit returns the longest time for which one catch-up rule delays a verdict. Like the background period, it
// grows with the number of members.
func (t *Table) catchUpLimit() time.Duration { return min(t.period, MaxCatchUp) }

// catchUpDelay returns the minimum time for which m stays suspect because its accusations may already have been
// refuted. It applies while syncs deliver many digests. It also applies to an indirectly monitored member that is
// accused of silence, if this node has just started or was partitioned. Such an accusation comes from disk or from a
// peer that is itself behind; neighbours that are up to date know of no accusation, and so send no refuting beat. The
// fast path is exempt, because this node has seen the refused connection itself.
func (t *Table) catchUpDelay(m *member, refused bool) time.Duration {
	if refused && t.fastPath(m) {
		return 0
	}
	d := min(t.backlog.Add(-backlogNormal).Sub(m.suspected), t.catchUpLimit())
	if refused || m.arrivals != nil {
		return d
	}
	return max(d, cmp.Or(t.joined, t.started).Add(t.catchUpLimit()).Sub(m.suspected))
}

// lateQuorumDelay returns the minimum time for which m stays suspect if its quorum formed well after timeout. The
// timeout then restarts. An accusation that arrives late need not be recent: when a partition heals, accusations from
// different parts of one side meet before the beats from the other side arrive. The delay ends at catchUpLimit;
// otherwise a flapping accuser could keep a dead member suspect forever.
func (t *Table) lateQuorumDelay(m *member, timeout time.Duration, refused bool) time.Duration {
	without := m.noQuorumAt.Sub(m.suspected)
	if refused || without <= timeout+t.cfg.SuspicionMin || without >= t.catchUpLimit() {
		return 0
	}
	return min(without+timeout, t.catchUpLimit())
}

// fromPartition reports whether the accusation c against m may stem from a partition that has just healed, because its
// accuser was recently dead in this table. Such an accusation is no evidence against m, which may not have received it
// yet, since syncs carry it one hop at a time. There are two exceptions. A partition cannot cause a refused connection.
// And an accusation against this node must be refuted promptly, because the other side considers this node dead.
func (t *Table) fromPartition(m *member, c *accusationEntry, now time.Time) bool {
	return !c.Refused && m.owner != t.self && now.Before(c.by.countsFrom)
}

// markSeparated is called when m becomes suspect. If m is a neighbour, it may be across a partition and accuse this
// node there. This holds whichever node accuses m here: usually others are first, and this node adds no accusation of
// its own.
func (t *Table) markSeparated(m *member) {
	m.separated = m.separated || m.arrivals != nil || t.sources[m.owner].neighbour
}

// checkMissedAnchor is called when m is heard from, before member.heard is updated. If m has missed this node's current
// anchor, so has every node on its side of the partition: see MustSign.
func (t *Table) checkMissedAnchor(m *member) {
	if m.separated && !t.anchored.IsZero() && m.heard.Before(t.anchored.Add(t.cfg.SuspicionMin)) { // allow for the rumor's propagation time
		t.anchorOwed = true
	}
	m.separated = false
}

// recovery records the return of a neighbour that was suspect for long enough to be declared dead, and has not
// restarted.
type recovery struct {
	owner wire.ID
	at    time.Time
}

// recordRecovery is called when m, which was suspect or dead, is back without a restart. One such neighbour may simply
// have been paused. A second one suggests that this node was partitioned. It is then as far behind as after a start,
// and accusations from other parts of its own side may arrive before their refutations, so the catch-up period
// restarts. There is time for verdicts between two such periods; otherwise two neighbours could delay them forever.
func (t *Table) recordRecovery(m *member, now time.Time) {
	if m.arrivals == nil || now.Sub(m.suspected) <= t.cfg.SuspicionMin+m.digest.BeatInterval {
		return
	}
	second := t.lastRecovery.owner != m.owner && now.Sub(t.lastRecovery.at) < t.catchUpLimit()
	if second && now.Sub(t.joined) > t.catchUpLimit()+t.cfg.SuspicionMin {
		t.joined = now
	}
	t.lastRecovery = recovery{m.owner, now}
}
