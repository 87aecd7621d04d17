// This file holds the decisions about this node's own accusations: whom to accuse, when, and when to publish the list.

package liveness

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Loss describes why the beat stream with a neighbour ended, or the result of the redial that followed.
type Loss uint8

const (
	// ConnectionLost means that the connection broke and a redial is in progress. Beats are still expected from the
	// neighbour.
	ConnectionLost Loss = iota + 1
	// RedialRefused means that the host refused the redial, so the process is gone.
	RedialRefused
	// RedialUnanswered means that the redial got no answer, so the host or the path to it is down.
	RedialUnanswered
	// Released means that one side closed the connection deliberately. The member is now monitored indirectly.
	Released
)

// Loss converts the result of redialling a lost neighbour to a Loss.
func (a Answer) Loss() Loss {
	switch a {
	case Reached:
		return Released
	case PortRefused:
		return RedialRefused
	default:
		return RedialUnanswered
	}
}

// NeighbourUp records that a beat stream with owner is open. The owner need not be a member yet. Direct monitoring
// starts with the first beat received from it.
func (t *Table) NeighbourUp(owner wire.ID, now time.Time) {
	now = t.observe(now)
	s, known := t.sources[owner]
	if !known && !t.canAddSource(now) {
		t.counters.SourcesFull++
		return
	}
	if !s.neighbour {
		s.urgentSeq, s.owed, t.urgentSent = t.urgentSeq, t.refuted(), false
	}
	if t.joined.IsZero() {
		t.joined = now
	}
	s.neighbour = true
	t.sources[owner] = s
	m := t.members[owner]
	if m == nil {
		return
	}
	m.redialCause, m.refuses = none, false
	t.checkMissedAnchor(m)
	if c := t.ownAccusation(m); c != nil && c.Refused {
		c.Refused, c.Early, t.listDirty = false, true, true // the port accepts connections after all
	}
}

// NeighbourDown records that the beat stream with owner has ended, and why. After ConnectionLost, call it again with
// the result of the redial, unless the redial succeeded. A failed redial leads to an accusation only if the member is
// directly monitored, which means that this node has seen it alive, and other neighbours have no newer beat from it
// either: see Probes.
func (t *Table) NeighbourDown(owner wire.ID, why Loss, now time.Time) []Transition {
	now = t.observe(now)
	s, known := t.sources[owner]
	m := t.members[owner]
	redial := why == RedialRefused || why == RedialUnanswered
	if redial && (s.neighbour || m == nil || m.arrivals == nil || m.status == Dead || m.status == Left) {
		t.counters.RedialsIgnored++
		return nil
	}
	if known {
		s.neighbour = false
		t.sources[owner] = s
	}
	switch {
	case m == nil:
		return nil
	case why == Released:
		m.arrivals, m.redialCause = nil, none
		return nil
	case why == RedialRefused:
		return t.redialFailed(m, refused, now)
	case why == RedialUnanswered:
		return t.redialFailed(m, unanswered, now)
	default:
		return nil
	}
}

// redialFailed handles a failed redial of m.
func (t *Table) redialFailed(m *member, c cause, now time.Time) []Transition {
	if m.redialCause != refused {
		m.redialCause = c
	}
	t.timers.advance(m, now)
	// Other peers may still relay beats that m sent before the connection broke. Those prove nothing.
	m.lostAt = m.verifier.index + 1 + uint32(now.Sub(m.arrivals.last)/m.digest.BeatInterval)
	return t.maybeAccuse(m, now)
}

// suspicionCause returns the reason for this node to accuse m, or none.
func (t *Table) suspicionCause(m *member, now time.Time) cause {
	switch phi, silence := t.phi(m, now); {
	case m.redialCause != none:
		return m.redialCause
	case now.Before(m.reprieveUntil):
		return none
	case m.arrivals != nil:
		if m.status == Alive {
			silence -= t.jitter(m)
			phi = m.arrivals.phi(silence)
		}
		if phi >= t.cfg.PhiSuspect && silence > MissedBeats*t.interval(m) {
			return silent
		}
		return none
	case m.status == Alive && m == t.sweep.target:
		return swept
	case m.status == Alive && t.isReported(m) && t.isMonitor(m, 0):
		return indirect
	case m.status == Alive:
		over := silence - MissedBeats*t.interval(m)
		if phi >= t.cfg.PhiSuspect && over > 0 && t.isMonitor(m, over) {
			return indirect
		}
		return none
	case m.status == Suspect:
		if t.isMonitor(m, now.Sub(m.suspected)) {
			return indirect
		}
		return none
	default: // dead: replace an accuser that may have gone
		if t.isMonitor(m, 0) {
			return indirect
		}
		return none
	}
}

// nearlyOverdue reports whether m has missed all but one of the beats that it may miss. The probe starts at this point,
// so that its answers are in when the last beat is overdue too.
func (t *Table) nearlyOverdue(m *member, now time.Time) bool {
	if m.arrivals == nil || m.redialCause != none || now.Before(m.reprieveUntil) {
		return false
	}
	_, silence := t.phi(m, now)
	return m.arrivals.phi(silence) >= t.cfg.PhiSuspect/2 && silence > (MissedBeats-1)*t.interval(m)
}

// maybeAccuse probes m if this node has a cause of suspicion, and accuses m if the probe fails.
func (t *Table) maybeAccuse(m *member, now time.Time) []Transition {
	self := t.members[t.self]
	if m == self || self == nil || self.status != Alive || m.status == Left {
		return nil
	}
	c := t.suspicionCause(m, now)
	if own := t.ownAccusation(m); own != nil {
		if c == refused {
			own.Refused, own.Early, t.listDirty = true, false, true
		} else if own.Early && !now.Before(t.confirmAt(m)) && !t.hasQuorum(m, c, now) {
			own.Early, t.listDirty = false, true
		}
		return t.judge(m, now)
	}
	lead := t.accuseAt(m, c).Add(-ProbeTimeout)
	if m.probe != nil && m.probe.began.Before(lead) && !now.Before(lead) {
		m.probe = nil // the result is out of date
	}
	switch {
	case c == none && !t.nearlyOverdue(m, now):
		m.probe = nil
		return nil
	case t.hasQuorum(m, c, now):
		m.probe = nil
		return nil
	case m.status == Dead && !t.hasRoomForDead(m, now):
		m.probe = nil
		return nil
	case m.probe == nil && now.Before(lead):
		return nil
	case m.probe == nil:
		t.startProbe(m, c, now)
	}
	if c == none || m.probe == nil || !m.probe.failed(now) {
		return nil
	}
	if t.extendUnanswered(m, now) && !m.probe.refused {
		return nil
	}
	if now.Before(t.accuseAt(m, c)) && !m.probe.refused {
		return nil
	}
	if m.probe.refused && c == indirect {
		c = refused
	}
	if !t.accuse(m, c, now) {
		return nil
	}
	return t.judge(m, now)
}

// hasQuorum reports whether m has so many accusers that one more would change nothing.
func (t *Table) hasQuorum(m *member, c cause, now time.Time) bool {
	if m.suspicion == nil {
		return false
	}
	n, need := t.tally(m, now), t.quorum(m, now)
	return n.counted >= need && (c != refused || !t.cfg.Trusting || n.refused >= need)
}

// accuseAt returns the earliest time at which this node accuses m. The zero time means now, which applies to an initial
// accusation and whenever a refused connection has been reported.
//
// If m is already suspect because of silence, other nodes add their accusations only once the suspicion has lasted as
// long as a quorum needs to declare m dead. This avoids a race between the last accusation and its refutation: a node
// that confirms has found m silent throughout, and has just probed it. It also saves traffic, because most suspicions
// end sooner and every accusation is sent to all members. A starved node may miss the answer to a redial,
// so it waits for the beats to be overdue as well.
func (t *Table) accuseAt(m *member, c cause) time.Time {
	isRefused := func(c accusationEntry) bool { return c.Refused }
	switch {
	case c == refused || m.suspicion != nil && slices.ContainsFunc(m.suspicion.entries, isRefused):
		return time.Time{}
	case m.status == Suspect && m.suspicion != nil:
		return t.confirmAt(m)
	case m.status == Alive && c == unanswered && t.grace > 0:
		return m.silentSince.Add(MissedBeats*t.interval(m) + t.jitter(m))
	default:
		return time.Time{}
	}
}

// confirmAt returns the time at which the suspicion of m is due for confirmation.
func (t *Table) confirmAt(m *member) time.Time {
	return m.suspected.Add(t.verdictTimeout(m, false))
}

// accuse adds m to this node's accusations. It returns false if the list is full and no entry can be evicted.
func (t *Table) accuse(m *member, c cause, now time.Time) bool {
	if t.listIsFull() && !t.evictAccusation(m, now) {
		t.counters.AccusationsFull++
		if m.status == Alive && !m.unlisted {
			m.unlisted = true
			t.unlisted++
		}
		return false
	}
	t.clearUnlisted(m)
	if c == swept {
		t.sweep.tries[m]++
	}
	m.cause, m.probe, m.separated, m.accusedAt = c, nil, true, now
	early := c != refused && (m.status == Alive || now.Before(t.confirmAt(m)))
	t.accused, t.listDirty = append(t.accused, m.owner), true
	t.addAccusation(t.members[t.self], Accusation{Owner: m.owner, Last: m.proof(), Preimage: m.verifier.preimage, Refused: c == refused, Early: early}, now)
	return true
}

// clearUnlisted records that m is not waiting for a free entry in this node's accusation list.
func (t *Table) clearUnlisted(m *member) {
	if m.unlisted {
		m.unlisted = false
		t.unlisted--
	}
}

// ownAccusation returns this node's accusation against m, or nil.
func (t *Table) ownAccusation(m *member) *accusationEntry {
	if m.suspicion == nil {
		return nil
	}
	if i, found := m.suspicion.find(t.self); found {
		return &m.suspicion.entries[i]
	}
	return nil
}

// withdraw removes this node's accusation against m, if any.
func (t *Table) withdraw(m *member) {
	if self := t.members[t.self]; self != nil && t.ownAccusation(m) != nil {
		t.removeAccusation(m.owner, self)
		t.listDirty = true
		t.accused = slices.DeleteFunc(t.accused, func(owner wire.ID) bool { return owner == m.owner })
	}
}

// withdrawAll removes all of this node's accusations.
func (t *Table) withdrawAll() {
	for _, owner := range slices.Clone(t.accused) {
		t.withdraw(t.members[owner])
	}
}

// isMonitor reports whether this node is a designated monitor of m: one of the MaxQuorum live members with the highest
// H(member | m | anchor of m). The monitors may be dead themselves, so their number doubles with each background period
// that passes without a quorum. Members on probation do not displace this node, because they cannot form a quorum.
func (t *Table) isMonitor(m *member, overdue time.Duration) bool {
	monitors := MaxQuorum << min(max(overdue, 0)/t.period, 16)
	seed := rankSeed(m)
	ownRank := rank(t.self, seed)
	for _, other := range t.order {
		if other.status != Alive || other == m || other.owner == t.self || t.readOnly[other.owner] {
			continue
		}
		if rank(other.owner, seed) > ownRank && t.pastProbation(other, t.last) {
			if monitors--; monitors == 0 {
				return false // usually an early exit: on average half of the members rank higher
			}
		}
	}
	return true
}

// rankSeed returns the first 8 bytes of SHA-256(m | anchor of m), big-endian.
func rankSeed(m *member) uint64 {
	if m.seed == 0 {
		var in [len(m.owner) + len(m.digest.BeatAnchor)]byte
		copy(in[copy(in[:], m.owner[:]):], m.digest.BeatAnchor[:])
		sum := sha256.Sum256(in[:])
		m.seed = binary.BigEndian.Uint64(sum[:])
	}
	return m.seed
}

// rank computes H: two steps of splitmix64 (Steele, Lea, Flood 2014) over the seed and the first 16 bytes of the owner.
// It need not be cryptographically strong, because any member may accuse, whether or not it is a monitor.
func rank(owner wire.ID, seed uint64) uint64 {
	x := mix(seed ^ binary.BigEndian.Uint64(owner[:]))
	return mix(x ^ binary.BigEndian.Uint64(owner[8:]))
}

// mix returns the output of splitmix64 for the state x.
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// All neighbours of a member notice its silence at the same moment, but one initial accusation is enough, since every
// member receives it. Each neighbour therefore waits for a pseudo-random jitter and stays quiet if another accuses
// first. The jitter window adapts to the rate of duplicate accusations, which depends on the propagation delay of the
// network. The timers of Scalable Reliable Multicast work the same way (Floyd, Jacobson, Liu, McCanne, Zhang 1997,
// section VII).
const (
	jitterMin = 200 * time.Millisecond // one hop plus a tick, in a network without latency
	jitterMax = 2 * time.Second        // the longest delay that peers can cause
)

// jitter returns the extra time that this node waits before an initial accusation against m.
func (t *Table) jitter(m *member) time.Duration {
	const parts = 1 << 10
	return t.jitterWindow * time.Duration(rank(t.self, mix(rankSeed(m)^uint64(m.verifier.index)))%parts) / parts
}

// adaptJitter adjusts the jitter window when another node makes an initial accusation against m. The accusation is a
// duplicate if m is already suspect.
func (t *Table) adaptJitter(m *member) {
	switch m.status {
	case Alive:
		t.jitterWindow = max(t.jitterWindow-t.jitterWindow/16, jitterMin)
	case Suspect:
		t.jitterWindow = min(t.jitterWindow+t.jitterWindow/8, jitterMax)
	}
}

// Suspects returns this node's accusations, oldest first, for the value of SuspectsKey. changed reports that the list
// differs from the one last passed to Accuses for this node and must be published now. The caller then writes it, and
// calls Accuses once it is in the state. To withdraw all accusations, the caller writes an empty list.
//
// A refuted accusation has no effect anywhere, so it is not withdrawn immediately. It is dropped with the next change
// to the list, or after TidyAfter at the latest.
func (t *Table) Suspects() (list []Accusation, changed bool) {
	if t.listDirty {
		t.listDirty, t.list = false, nil
		for _, owner := range t.accused {
			t.list = append(t.list, t.ownAccusation(t.members[owner]).Accusation)
		}
		t.publishBy = t.publishDeadline()
	}
	return slices.Clone(t.list), !t.publishBy.IsZero() && !t.last.Before(t.publishBy)
}

// publishDeadline returns the time by which the list must be published, or zero if the published list is current.
func (t *Table) publishDeadline() time.Time {
	if slices.Equal(t.list, t.published) {
		return time.Time{}
	}
	at := t.last.Add(TidyAfter)
	if !t.publishBy.IsZero() && t.publishBy.Before(at) {
		at = t.publishBy
	}
	for _, owner := range t.accused {
		c := t.ownAccusation(t.members[owner])
		if slices.Contains(t.published, c.Accusation) {
			continue
		}
		if !c.publishBy.After(t.last) {
			return t.last
		}
		if c.publishBy.Before(at) {
			at = c.publishBy
		}
	}
	for i := range t.published {
		a := &t.published[i]
		m := t.members[a.Owner]
		withdrawn := !slices.Contains(t.accused, a.Owner)
		if withdrawn && m != nil && m.proof().Compare(a.Last) <= 0 {
			return t.last // not refuted, so only publishing cancels it
		}
	}
	return at
}
