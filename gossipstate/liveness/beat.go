package liveness

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// ErrForged: no chain held under the beat's anchor name holds its preimage. It says little against a relay: anchors are named by 4
// bytes, so once in a while, or by an attacker's effort, an honest one means a chain that is not known here.
var ErrForged = errors.New("liveness: forged beat")

// Outcome is what became of a beat. The zero Outcome goes with an error.
type Outcome uint8

const (
	// Fresh: a larger proof of life.
	Fresh Outcome = iota + 1
	// Stale: not newer than the newest beat known. No fault, and not checked any further.
	Stale
	// UnknownAnchor: no digest held carries the anchor. No fault; ask the sender for the digest.
	UnknownAnchor
	// OverBudget: checking it would exceed HashRate for its source. It waits: if its owner is accused it is tried again.
	OverBudget
)

func (o Outcome) String() string {
	return [...]string{"refused", "fresh", "stale", "unknown anchor", "over budget"}[min(o, OverBudget)]
}

// Beat takes a beat that came from the peer from: its own, or one that it relays. A fresh one ends a suspicion and brings
// the dead back at once; it never ends Left. Beats of this node's own identity are checked and counted like all others, so
// that a twin shows in Proof.
//
// Error: ErrForged.
func (t *Table) Beat(from wire.ID, b wire.Beat, now time.Time) (Outcome, []Transition, error) {
	now = t.observe(now)
	m, outcome := t.identify(from, b, now)
	switch outcome {
	case Fresh:
		t.counters.BeatsFresh++
		return Fresh, t.fresh(m, from, b, now), nil
	case Stale:
		t.counters.BeatsStale++
	case UnknownAnchor:
		t.counters.BeatsUnknown++
		t.keep(from, b, now)
	case OverBudget:
		t.counters.BeatsOverBudget++
		t.keep(from, b, now)
	default:
		t.counters.BeatsForged++
		return 0, nil, ErrForged
	}
	return outcome, nil, nil
}

// identify finds whose beat b is and whether it is new. The zero Outcome: forged.
func (t *Table) identify(from wire.ID, b wire.Beat, now time.Time) (*member, Outcome) {
	var room [MaxSharing + 1]*member
	candidates := t.candidates(room[:0], from, b.Anchor)
	switch {
	case len(candidates) == 0:
		return nil, UnknownAnchor
	case b.Index == 0:
		return nil, 0
	case len(candidates) == 1 && b.Index <= candidates[0].verifier.index:
		return nil, Stale // true or not, it proves nothing, and a hash would be wasted on it
	}
	// The sender itself first, then the nearest: the honest owner of a name is found in a few hashes, and a stranger who
	// took the same name cannot make every beat of it expensive.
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
			t.toBack(m)
		}
	}
	return nil, 0
}

// candidates appends to list the members whose anchor has the name: at most MaxSharing, and from itself.
func (t *Table) candidates(list []*member, from wire.ID, name uint32) []*member {
	for m := t.names[name]; m != nil; m = m.nextNamed {
		list = append(list, m)
	}
	if m := t.members[from]; m != nil && !m.named && m.verifier.length > 0 && m.digest.BeatAnchor.Name() == name {
		list = append(list, m)
	}
	return list
}

// fresh notes the new newest beat of m.
func (t *Table) fresh(m *member, from wire.ID, b wire.Beat, now time.Time) []Transition {
	phi, _ := t.phi(m, now)
	before := m.proof()
	m.verifier.advance(b)
	t.returned(m)
	m.heard, m.quiet, m.bringer = now, now, from
	t.awaits(m, now)
	if from == m.owner && m.status != Left && m.owner != t.self && t.sources[from].neighbour {
		m.clock.arrived(&m.digest, b.Index, now)
		if m.arrivals == nil || m.status == Dead {
			m.arrivals = newArrivals(m.digest.BeatInterval, now)
			t.agenda.hurry(m, now)
		} else {
			m.arrivals.arrived(now)
		}
	}
	t.proved(m, before, now)
	if m.status == Dead {
		t.hurry(m) // its accusers may have withdrawn already, which ends its death at no neighbour
	}
	if m.status != Suspect && m.status != Dead {
		return nil
	}
	return t.revive(m, phi, from, fmt.Sprintf("beat %d came", b.Index), now)
}

// name makes m known under the name of its anchor. The first MaxSharing keep it: an anchor's name cannot be known before
// its owner publishes it, so taking it first needs several identities that each outrun the owner's digest.
func (t *Table) name(m *member) {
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

// toBack makes m the last to be tried among those of its name that are equally near. Otherwise the budget could go to
// a stranger's chain at each first beat of an owner.
func (t *Table) toBack(m *member) {
	if m.named {
		t.unname(m)
		t.name(m)
	}
}

// unname is the opposite of name.
func (t *Table) unname(m *member) {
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
	// maxUnplaced bounds the beats that wait. The newest stay: as many as a network refutes at one time when a partition of it heals.
	maxUnplaced = 1024
	// fairUnplaced is how many of them a source may keep when others need the room: an eighth, as a node has eight neighbours at most.
	fairUnplaced = maxUnplaced / 8
	// unplacedFor is how long one waits. Who starts in a network of 1,000 nodes knows them all after ten seconds, where packets are
	// lost.
	unplacedFor = 30 * time.Second
)

// unplaced is a beat under an anchor that no digest held carries, or one that its source had no hashes left for. Beats and digests come
// on different ways, and a beat that refutes an accusation goes round but once: who is about to get the digest, and with it the
// accusation, must not have lost it. And who starts when the others have beaten for long has far to go from every anchor, but not
// from the beat that an accusation names.
type unplaced struct {
	from wire.ID
	beat wire.Beat
	at   time.Time
}

// keep has b wait. When there is no room the oldest makes some: of all beats, but of its own for a source that has many.
func (t *Table) keep(from wire.ID, b wire.Beat, now time.Time) {
	if len(t.unplaced) == maxUnplaced {
		oldest, own := 0, 0
		for i := range t.unplaced {
			if t.unplaced[i].from != from {
				continue
			}
			if own++; own == 1 {
				oldest = i
			}
		}
		if own < fairUnplaced {
			oldest = 0
		}
		t.unplaced = slices.Delete(t.unplaced, oldest, oldest+1)
	}
	t.unplaced = append(t.unplaced, unplaced{from, b, now})
}

// place takes the beats that have waited under the anchors that ready names. One that still costs too much waits on, and one that has
// waited for so long that it says nothing about now is dropped.
func (t *Table) place(ready func(anchor uint32) bool, now time.Time) (all []Transition) {
	t.unplaced = slices.DeleteFunc(t.unplaced, func(u unplaced) bool {
		if now.Sub(u.at) > unplacedFor {
			return true
		}
		if !ready(u.beat.Anchor) {
			return false
		}
		m, outcome := t.identify(u.from, u.beat, now)
		if outcome == Fresh {
			all = append(all, t.fresh(m, u.from, u.beat, now)...)
		}
		return outcome != OverBudget
	})
	return all
}

// doubted says whether a member whose anchor has the name is accused, suspect or dead.
func (t *Table) doubted(name uint32) bool {
	for m := t.names[name]; m != nil; m = m.nextNamed {
		if m.docket != nil || m.status == Suspect || m.status == Dead {
			return true
		}
	}
	return false
}

// mayBeRefuted says whether a beat waits that would refute all that is held against m, if it is true. This node counts that in its first
// Probation alone, when it has everybody's first beat to check; else who sends beats that cost too much would keep the dead alive.
func (t *Table) mayBeRefuted(m *member, now time.Time) bool {
	return now.Sub(t.begun) < Probation && slices.ContainsFunc(t.unplaced, func(u unplaced) bool {
		return u.beat.Anchor == m.digest.BeatAnchor.Name() && u.beat.Index > m.verifier.index && now.Sub(u.at) <= unplacedFor
	})
}

// hashTime is how long a source waits to earn one hash.
const hashTime = (time.Second + HashRate - 1) / HashRate

// source is a peer that beats come from, as a neighbour of its own accord or as a relay.
type source struct {
	neighbour bool      // beats run between it and this node
	hurried   uint64    // the last urgent beat that it got
	owed      []wire.ID // members of whom it is to get the newest beat, as it came late: see refuted
	full      time.Time // when its hash budget is whole again; the past: it is
}

// spend takes n hashes from the budget of from and reports whether they were there. (Generic cell rate algorithm: one
// time stamp is the whole bucket.)
func (t *Table) spend(from wire.ID, n uint32, now time.Time) bool {
	if n == 0 {
		return true
	}
	s, known := t.sources[from]
	if !known && !t.roomForSource(now) {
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

// roomForSource makes room for one more source if it can.
func (t *Table) roomForSource(now time.Time) bool {
	if len(t.sources) >= MaxSources {
		t.pruneSources(now)
	}
	return len(t.sources) < MaxSources
}

// pruneSources drops those of which nothing needs to be remembered: a whole budget is the same as none.
func (t *Table) pruneSources(now time.Time) {
	for id, s := range t.sources {
		if !s.neighbour && !s.full.After(now) {
			delete(t.sources, id)
		}
	}
}
