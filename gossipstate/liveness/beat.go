// This file holds the handling of incoming beats: finding their owner, queueing those that cannot be verified yet, and
// the hash budget of each source.

package liveness

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// errForged means that the beat belongs to none of the known chains with its anchor name. It is weak evidence against
// the relaying peer: anchor names have only 4 bytes, so by chance or through an attack an honest peer may relay a beat
// of a chain that is unknown here.
var errForged = errors.New("liveness: forged beat")

// Outcome is the result of processing a beat. The zero Outcome accompanies an error.
type Outcome uint8

const (
	// Fresh means that the beat is a newer proof of life.
	Fresh Outcome = iota + 1
	// Stale means that the beat is not newer than the newest known one. This is not a fault, and no further checks are
	// made.
	Stale
	// UnknownAnchor means that no known digest carries the anchor. This is not a fault; ask the sender for the digest.
	UnknownAnchor
	// OverBudget means that verifying the beat would exceed HashRate for its source. The beat is queued, and retried if
	// its owner is accused.
	OverBudget
)

func (o Outcome) String() string {
	return [...]string{"refused", "fresh", "stale", "unknown anchor", "over budget"}[min(o, OverBudget)]
}

// Beat processes a beat received from the peer from, which is either the beat's owner or a relay. A fresh beat
// immediately makes a suspect or dead member alive; it never changes the status Left. Beats of this node's own identity
// are verified and counted like any others, so that Proof reveals a duplicate identity.
//
// The only error is errForged.
func (t *Table) Beat(from wire.ID, b wire.Beat, now time.Time) (Outcome, []Transition, error) {
	now = t.observe(now)
	m, outcome := t.identify(from, b, now)
	switch outcome {
	case Fresh:
		t.counters.BeatsFresh++
		return Fresh, t.acceptBeat(m, from, b, now), nil
	case Stale:
		t.counters.BeatsStale++
	case UnknownAnchor:
		t.counters.BeatsUnknown++
		t.addPending(from, b, now)
	case OverBudget:
		t.counters.BeatsOverBudget++
		t.addPending(from, b, now)
	default:
		t.counters.BeatsForged++
		return 0, nil, errForged
	}
	return outcome, nil, nil
}

// identify finds the owner of b and determines whether b is new. The zero Outcome means that b is forged.
func (t *Table) identify(from wire.ID, b wire.Beat, now time.Time) (*member, Outcome) {
	var buf [MaxSharing + 1]*member
	candidates := t.candidates(buf[:0], from, b.Anchor)
	switch {
	case len(candidates) == 0:
		return nil, UnknownAnchor
	case b.Index == 0:
		return nil, 0
	case len(candidates) == 1 && b.Index <= candidates[0].verifier.index:
		return nil, Stale // even a genuine beat proves nothing here, so skip the hash
	}
	// Try the sender first, then the chains that need the fewest hashes. This finds the honest owner cheaply, so an
	// attacker that uses the same anchor name cannot make each of the owner's beats expensive.
	slices.SortStableFunc(candidates, func(x, y *member) int {
		switch from {
		case x.owner:
			return -1
		case y.owner:
			return 1
		}
		return cmp.Compare(x.verifier.distance(b.Index), y.verifier.distance(b.Index))
	})
	for _, m := range candidates {
		if b.Index > m.verifier.length {
			continue
		}
		if !t.spend(from, m.verifier.distance(b.Index), now) {
			return nil, OverBudget
		}
		if m.verifier.proves(b) {
			if b.Index <= m.verifier.index {
				return nil, Stale
			}
			return m, Fresh
		}
		if len(candidates) > 1 {
			t.moveToBack(m)
		}
	}
	return nil, 0
}

// candidates appends to list the members whose anchor has the given name: at most MaxSharing, plus the sender.
func (t *Table) candidates(list []*member, from wire.ID, name uint32) []*member {
	for m := t.names[name]; m != nil; m = m.nextNamed {
		list = append(list, m)
	}
	if m := t.members[from]; m != nil && !m.named && m.verifier.length > 0 && m.digest.BeatAnchor.Name() == name {
		list = append(list, m)
	}
	return list
}

// acceptBeat records b as the newest beat of m.
func (t *Table) acceptBeat(m *member, from wire.ID, b wire.Beat, now time.Time) []Transition {
	phi, _ := t.phi(m, now)
	before := m.proof()
	m.verifier.advance(b)
	t.checkMissedAnchor(m)
	m.heard, m.silentSince, m.beatSource = now, now, from
	m.seenAlive = m.seenAlive || from == m.owner
	m.readClock(b.Index, now)
	t.scheduleRelay(m, now)
	if from == m.owner && m.status != Left && m.owner != t.self && t.sources[from].neighbour {
		m.clock.arrived(&m.digest, b.Index, now)
		if m.arrivals == nil || m.status == Dead {
			m.arrivals = newArrivals(m.digest.BeatInterval, now)
			t.timers.advance(m, now)
		} else {
			m.arrivals.arrived(now)
		}
	}
	t.proofAdvanced(m, before, now)
	if m.status == Dead {
		t.relayNow(m) // its accusers may have withdrawn already, which revives it at no neighbour
	}
	if m.status != Suspect && m.status != Dead {
		return nil
	}
	return t.refute(m, phi, from, fmt.Sprintf("beat %d came", b.Index), now)
}

// indexAnchor indexes m by the name of its anchor. Only the first MaxSharing members with a name are indexed. A name is
// unknown until its owner publishes it, so to crowd the owner out an attacker needs several identities whose digests
// all overtake the owner's.
func (t *Table) indexAnchor(m *member) {
	if m.verifier.length == 0 {
		return
	}
	name := m.digest.BeatAnchor.Name()
	head := t.names[name]
	if head == nil {
		t.names[name] = m
		m.named = true
		return
	}
	tail, n := head, 1
	for ; tail.nextNamed != nil; n++ {
		tail = tail.nextNamed
	}
	if n >= MaxSharing {
		t.counters.NamesCrowded++
		return
	}
	tail.nextNamed = m
	m.named = true
}

// moveToBack makes m the last to be tried among equally cheap members with its anchor name. Otherwise an attacker's
// chain could use up the hash budget whenever the owner's first beat arrives.
func (t *Table) moveToBack(m *member) {
	if m.named {
		t.unindexAnchor(m)
		t.indexAnchor(m)
	}
}

// unindexAnchor undoes indexAnchor.
func (t *Table) unindexAnchor(m *member) {
	if !m.named {
		return
	}
	name := m.digest.BeatAnchor.Name()
	if head := t.names[name]; head != m {
		for head.nextNamed != m {
			head = head.nextNamed
		}
		head.nextNamed = m.nextNamed
	} else if m.nextNamed != nil {
		t.names[name] = m.nextNamed
	} else {
		delete(t.names, name)
	}
	m.nextNamed, m.named = nil, false
}

const (
	// maxPending bounds the queue of pending beats, which keeps the newest. It is sized for the refutations that a
	// network sends at once when a partition heals.
	maxPending = 1024
	// pendingShare is the number of pending beats that one source may keep when the queue is full: an eighth, because a
	// node has at most eight neighbours.
	pendingShare = maxPending / 8
	// pendingTTL is how long a beat stays pending. A node that joins a network of 1,000 nodes with packet loss learns
	// all digests within ten seconds.
	pendingTTL = 30 * time.Second
)

// pendingBeat is a beat that cannot be verified yet, because its anchor is unknown or its source is out of hash budget.
//
// Beats and digests travel by different paths, and a refuting beat is flooded only once. A node that is about to
// receive the digest, and the accusation with it, must therefore keep the beat. Also, a node that joins a long-running
// network needs many hashes to verify a beat against its anchor, but few to verify it against the beat cited in an
// accusation.
type pendingBeat struct {
	from wire.ID
	beat wire.Beat
	at   time.Time
}

// addPending queues b. If the queue is full it evicts the oldest beat, or the source's own oldest beat if the source
// has used up its share.
func (t *Table) addPending(from wire.ID, b wire.Beat, now time.Time) {
	if len(t.pending) == maxPending {
		oldest, own := 0, 0
		for i := range t.pending {
			if t.pending[i].from != from {
				continue
			}
			if own++; own == 1 {
				oldest = i
			}
		}
		if own < pendingShare {
			oldest = 0
		}
		t.pending = slices.Delete(t.pending, oldest, oldest+1)
	}
	t.pending = append(t.pending, pendingBeat{from, b, now})
}

// retryPending processes the pending beats whose anchor name satisfies ready. A beat that is still over budget stays
// queued. A beat older than pendingTTL no longer shows that its owner is alive, and is dropped.
func (t *Table) retryPending(ready func(anchor uint32) bool, now time.Time) (all []Transition) {
	t.pending = slices.DeleteFunc(t.pending, func(u pendingBeat) bool {
		if now.Sub(u.at) > pendingTTL {
			return true
		}
		if !ready(u.beat.Anchor) {
			return false
		}
		m, outcome := t.identify(u.from, u.beat, now)
		if outcome == Fresh {
			all = append(all, t.acceptBeat(m, u.from, u.beat, now)...)
		}
		return outcome != OverBudget
	})
	return all
}

// anchorSuspected reports whether a member with this anchor name is accused, suspect or dead.
func (t *Table) anchorSuspected(name uint32) bool {
	for m := t.names[name]; m != nil; m = m.nextNamed {
		if m.suspicion != nil || m.status == Suspect || m.status == Dead {
			return true
		}
	}
	return false
}

// mayBeRefuted reports whether a pending beat, if genuine, would refute all accusations against m. It applies only
// during this node's first Probation, when the first beat of every member has to be verified. Otherwise a peer could
// keep dead members from being declared dead by sending beats that are too expensive to verify.
func (t *Table) mayBeRefuted(m *member, now time.Time) bool {
	return now.Sub(t.started) < Probation && slices.ContainsFunc(t.pending, func(u pendingBeat) bool {
		return u.beat.Anchor == m.digest.BeatAnchor.Name() && u.beat.Index > m.verifier.index && now.Sub(u.at) <= pendingTTL
	})
}

// hashTime is the time in which a source's budget regains one hash.
const hashTime = (time.Second + HashRate - 1) / HashRate

// source is the state kept for a peer that sends beats, whether its own or relayed ones.
type source struct {
	neighbour bool      // a beat stream with it is open
	urgentSeq uint64    // sequence number of the last urgent beat sent to it
	owed      []wire.ID // members whose newest beat it missed by connecting late: see refuted
	full      time.Time // when its hash budget is full again; in the past if it is full
}

// spend takes n hashes from the budget of from and reports whether they were available. It uses the generic cell rate
// algorithm, in which one timestamp represents the whole bucket.
func (t *Table) spend(from wire.ID, n uint32, now time.Time) bool {
	if n == 0 {
		return true
	}
	s, known := t.sources[from]
	if !known && !t.canAddSource(now) {
		return false
	}
	if s.full.Before(now) {
		s.full = now
	}
	full := s.full.Add(time.Duration(n) * hashTime)
	if full.Sub(now) > HashRate*hashTime {
		return false
	}
	s.full = full
	t.sources[from] = s
	t.counters.Hashes += uint64(n)
	return true
}

// canAddSource reports whether another source fits, pruning idle ones if necessary.
func (t *Table) canAddSource(now time.Time) bool {
	if len(t.sources) >= MaxSources {
		t.pruneSources(now)
	}
	return len(t.sources) < MaxSources
}

// pruneSources drops the sources that are not neighbours and have a full budget, which is the same as having no entry.
func (t *Table) pruneSources(now time.Time) {
	for id, s := range t.sources {
		if !s.neighbour && !s.full.After(now) {
			delete(t.sources, id)
		}
	}
}
