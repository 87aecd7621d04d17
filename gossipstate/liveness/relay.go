// This file holds the relaying of other members' beats: refutations immediately, and all others within a bandwidth
// budget.

package liveness

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// urgent is a proof of life that refutes an accusation, and is therefore sent to every neighbour immediately.
type urgent struct {
	seq uint64
	m   *member
}

// relayNow queues the newest beat of m for immediate delivery to every neighbour, once per beat.
func (t *Table) relayNow(m *member) {
	if p := m.proof(); m.owner != t.self && p.Index > 0 && m.urgentProof != p {
		m.urgentProof = p
		t.markRelayed(m)
		if len(t.urgents) == wire.MaxFrameBeats {
			t.counters.UrgentDropped++
			t.urgents = slices.Delete(t.urgents, 0, 1)
		}
		t.urgentSeq++
		t.urgentSent = false
		t.urgents = append(t.urgents, urgent{t.urgentSeq, m})
	}
}

// Urgent reports whether relayTo has a refutation for the neighbour, which should not wait for this node's next beat.
func (t *Table) Urgent(neighbour wire.ID) bool {
	return !t.urgentSent && t.hasUrgent(t.sources[neighbour])
}

// hasUrgent reports whether an urgent beat is waiting to be sent to s.
func (t *Table) hasUrgent(s source) bool {
	return s.neighbour && (len(s.owed) > 0 || t.urgentSeq > s.urgentSeq)
}

// updateUrgentSent records whether every neighbour has received all urgent beats. The result is cached because Urgent
// is called after every input.
func (t *Table) updateUrgentSent() {
	if t.urgentSent {
		return
	}
	for _, s := range t.sources {
		if t.hasUrgent(s) {
			return
		}
	}
	t.urgentSent = true
}

// refuted returns the members whose newest beat refutes an accusation that is still published. A new neighbour may have
// just received that accusation, and would believe it. The result is sorted by owner and rotated to start at this
// node's ID. Each neighbour of the receiver thus starts with different members, which helps because the receiver may be
// able to verify only a few at a time.
func (t *Table) refuted() []wire.ID {
	var all []wire.ID
	add := func(list []Accusation) {
		for i := range list {
			last, m := &list[i].Last, t.members[list[i].Owner]
			if m != nil && m.digest.Generation == last.Generation && m.digest.Version == last.Version && m.verifier.index > last.Index {
				all = append(all, m.owner)
			}
		}
	}
	add(t.published)
	for _, m := range t.order {
		add(m.accuses)
	}
	slices.SortFunc(all, wire.ID.Compare)
	all = slices.Compact(all)
	i, _ := slices.BinarySearchFunc(all, t.self, wire.ID.Compare)
	return slices.Concat(all[i:], all[:i])
}

// relayTo returns the beats to relay to a neighbour now, or nil if the peer is not a neighbour. All refutations come
// first, followed by other beats, newest first, as far as the budget allows. The budget is the share of
// Config.BeatBudget for beats; it refills over time and is shared by all neighbours.
//
// Each member's beat goes to at most relayFanout neighbours per background period, and never back to its sender. That
// reaches most members within one period and all within a few. This node's own beats and those of dead or departed
// members are not relayed. The result has at most wire.MaxFrameBeats - 1 beats, which leaves space in the frame for
// this node's own.
func (t *Table) relayTo(neighbour wire.ID, now time.Time) []wire.Beat {
	now = t.observe(now)
	s := t.sources[neighbour]
	if !s.neighbour {
		return nil
	}
	var beats []wire.Beat
	add := func(m *member) {
		if m != nil && m.owner != neighbour && m.status != 0 && m.status != Left && m.verifier.index > 0 {
			beats = append(beats, m.beat())
		}
	}
	for ; len(s.owed) > 0 && len(beats) < wire.MaxFrameBeats-1; s.owed = s.owed[1:] {
		add(t.members[s.owed[0]])
	}
	missed := min(t.urgentSeq-s.urgentSeq, uint64(len(t.urgents)))
	for _, u := range t.urgents[uint64(len(t.urgents))-missed:] {
		if u.seq > s.urgentSeq && len(beats) < wire.MaxFrameBeats-1 {
			s.urgentSeq = u.seq
			add(u.m)
		}
	}
	t.sources[neighbour] = s
	t.updateUrgentSent()
	t.refillCredit(now)
	if t.credit < beatBytes {
		t.counters.BeatsRelayed += uint64(len(beats))
		return beats
	}
	for _, m := range t.relayCandidates(now) {
		if t.credit < beatBytes || len(beats) == wire.MaxFrameBeats-1 {
			break
		}
		i := slices.Index(m.targets, neighbour)
		if i < 0 || !m.relayQueued {
			continue
		}
		if m.targets = slices.Delete(m.targets, i, i+1); len(m.targets) == 0 {
			t.markRelayed(m)
			t.startCooldown(m, now)
		}
		t.credit -= beatBytes
		beats = append(beats, m.beat())
	}
	t.counters.BeatsRelayed += uint64(len(beats))
	return beats
}

// beat returns the newest known beat of m, whose index must not be 0.
func (m *member) beat() wire.Beat {
	return wire.Beat{Anchor: m.digest.BeatAnchor.Name(), Index: m.verifier.index, Preimage: m.verifier.preimage}
}

// A member with a new beat waits in Table.relayQueue until the beat is relayed, and then cools down for one background
// period. Members without a new beat therefore cost nothing.

// cooldown records when a member's beat was relayed.
type cooldown struct {
	m  *member
	at time.Time
}

// scheduleRelay queues the newest beat of m for relaying, ordered by its arrival time.
func (t *Table) scheduleRelay(m *member, came time.Time) {
	t.dequeueRelay(m)
	m.unrelayed, m.beatAt = true, came
	t.enqueueRelay(m)
}

// markRelayed records that m has no beat left to relay.
func (t *Table) markRelayed(m *member) {
	t.dequeueRelay(m)
	m.unrelayed, m.targets = false, nil
}

// enqueueRelay adds m to the relay queue if it is eligible.
func (t *Table) enqueueRelay(m *member) {
	if m.relayQueued || m.coolingDown || !m.unrelayed || m.owner == t.self || m.status != Alive && m.status != Suspect {
		return
	}
	m.relayQueued = true
	i, _ := t.relayPosition(m)
	t.relayQueue = slices.Insert(t.relayQueue, i, m)
}

func (t *Table) dequeueRelay(m *member) {
	if m.relayQueued {
		m.relayQueued = false
		i, _ := t.relayPosition(m)
		t.relayQueue = slices.Delete(t.relayQueue, i, i+1)
	}
}

// relayPosition finds m in the relay queue, which is sorted by arrival time, oldest first, and then by descending
// owner.
func (t *Table) relayPosition(m *member) (int, bool) {
	return slices.BinarySearchFunc(t.relayQueue, m, func(x, m *member) int {
		return cmp.Or(x.beatAt.Compare(m.beatAt), m.owner.Compare(x.owner))
	})
}

// startCooldown suspends the relaying of m's beats for one background period.
func (t *Table) startCooldown(m *member, now time.Time) {
	m.coolingDown = true
	t.cooldowns = append(t.cooldowns, cooldown{m, now})
}

// endCooldowns ends the cooldowns that have expired.
func (t *Table) endCooldowns(now time.Time) {
	n := 0
	for ; n < len(t.cooldowns) && now.Sub(t.cooldowns[n].at) >= t.period; n++ {
		m := t.cooldowns[n].m
		m.coolingDown = false
		t.enqueueRelay(m)
	}
	t.cooldowns = slices.Delete(t.cooldowns, 0, n)
}

// relayCandidates returns the members to relay, newest beat first. If enough are queued, it returns at least as many as
// the budget now allows. The list is recomputed every relayEvery.
func (t *Table) relayCandidates(now time.Time) []*member {
	if now.Sub(t.dueAt) < relayEvery {
		return t.dueList
	}
	clear(t.dueList) // do not retain forgotten members
	t.dueAt, t.dueList = now, t.dueList[:0]
	t.endCooldowns(now)
	if len(t.relayQueue) == 0 {
		return nil
	}
	var near []wire.ID
	for id, s := range t.sources {
		if s.neighbour {
			near = append(near, id)
		}
	}
	slices.SortFunc(near, wire.ID.Compare)
	limit := min(max(t.cfg.BeatBudget, int(t.credit))/beatBytes+32, 4096)
	for i := len(t.relayQueue) - 1; i >= 0 && len(t.dueList) < limit; i-- {
		if m := t.relayQueue[i]; t.pickTargets(m, near) {
			t.dueList = append(t.dueList, m)
		}
	}
	return t.dueList
}

// refillCredit refills the relay budget. The cap is one second's worth or, if that is more, one beat interval's worth
// plus a remainder too small for a beat, because relayed beats are sent along with this node's own.
func (t *Table) refillCredit(now time.Time) {
	budget := float64(t.cfg.relayBudget(t.living()))
	limit := max(budget, budget*t.cfg.BeatInterval.Seconds()+beatBytes)
	t.credit = min(t.credit+budget*now.Sub(t.refilledAt).Seconds(), limit)
	t.refilledAt = now
}

// pickTargets chooses the neighbours that get m's next beat, varying them each time. It reports whether there are any.
func (t *Table) pickTargets(m *member, near []wire.ID) bool {
	m.targets = slices.DeleteFunc(m.targets, func(id wire.ID) bool { return !t.sources[id].neighbour })
	if len(m.targets) > 0 {
		return true
	}
	seed := mix(binary.BigEndian.Uint64(m.owner[:]) ^ binary.BigEndian.Uint64(t.self[:]) ^ uint64(m.verifier.index))
	for i := range near {
		id := near[(seed+uint64(i))%uint64(len(near))]
		if id != m.owner && id != m.beatSource && len(m.targets) < relayFanout {
			m.targets = append(m.targets, id)
		}
	}
	return len(m.targets) > 0
}
