package gossipstate

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file merges two states of one owner that have diverged: the one that it runs on, and one that it had lost.

// Recovered lists the keys that a merge changes in the owner's namespace, each list sorted.
type Recovered struct {
	Restored []string // keys that get the value of the lost state
	Deleted  []string // keys that the lost state had deleted
}

// PrepareMerge is like Prepare, for an owner that has received an earlier state of its own that its current state does not include. lost
// must hold that state, and its generation must be earlier than self's. The pending state merges the two by key:
//
//   - A key that only one of them changed since they diverged keeps that change.
//   - A key that both changed keeps the later write. Writes of this process, which started at started, are always later.
//
// It returns a *QuotaError if the merged state is too large, errVersionExhausted, or ErrNotFound if lost holds no such state.
func (s *State) PrepareMerge(self Self, lost *State, sign wire.Signer, started, now time.Time, forgetBefore uint64) (*Pending, Recovered, error) {
	theirs := lost.owners[self.ID]
	if theirs == nil || theirs.digest.Generation >= self.Generation {
		return nil, Recovered{}, fmt.Errorf("%w: no earlier state of %s to merge", ErrNotFound, self.ID)
	}
	self.Lineage = true
	p, err := s.begin(self, theirs.digest.Version)
	if err != nil {
		return nil, Recovered{}, err
	}
	d := &p.next.digest
	if held := p.held.digestOrZero(); !p.quota.Allow(&held) || !p.quota.Allow(&theirs.digest) {
		p.limit = s.cfg.Domain.Limits() // the quota was higher when these writes were accepted
	}
	m := newThreeWay(p.held, theirs, started, now)
	m.guarded = s.merged.guard != nil
	m.replaced = func(winner, loser *Entry) bool { return s.isReplaced(Record{self.ID, winner}, Record{self.ID, loser}) }
	var recovered Recovered
	keys := m.differences()
	// Sources and first clocks must not be the reason why a merge exceeds the quota.
	spare := int64(p.limit.Bytes) - int64(p.held.digestOrZero().Bytes+theirs.digest.Bytes)
	m.marksFit = int64(len(keys))*origin.MaxSourceSize <= spare
	for _, key := range keys {
		ours := p.held.get(key)
		e := m.ownEntry(key)
		if s.recoverable(key) {
			e = m.entry(key)
		}
		if m.guarded && Shared(s.cfg.Domain.Topic, key) {
			m.nameSource(&e)
		}
		recovered.note(ours, &e)
		// Every entry in which the two differ gets the new version, so that a delta from either leads to the merged state.
		e.Version = d.Version
		p.put(e, s.hasher)
	}
	d.Floor, d.Lineage = max(d.Floor, theirs.digest.Floor), mergeLineages(d, &theirs.digest)
	if p, err = s.finish(p, sign, forgetBefore); err != nil {
		return nil, Recovered{}, err
	}
	return p, recovered, nil
}

// note records that the owner's entry before, which may be nil, becomes after.
func (r *Recovered) note(before, after *Entry) {
	wasLive := Record{Entry: before}.Live()
	switch {
	case after.Tombstone && wasLive:
		r.Deleted = append(r.Deleted, after.Key)
	case !after.Tombstone && !(wasLive && sameWrite(before, after)):
		r.Restored = append(r.Restored, after.Key)
	}
}

// threeWay is a three-way merge of two states of one owner.
type threeWay struct {
	ours, theirs *copyOf // ours is nil when the owner has no state yet
	// An entry at or below base was there before the two parted. That holds because every change, merges included, puts what it
	// changes at a version above all that came before.
	base Version
	// ourDrops is the version up to which an entry that we lack was deleted here, and its tombstone dropped since.
	ourDrops     Version
	started, now uint64 // unix ms
	guarded      bool   // the State has a Guard
	marksFit     bool   // the quota has room for a source or a first clock in each merged entry
	// replaced is State.isReplaced.
	replaced func(winner, loser *Entry) bool
}

func newThreeWay(ours, theirs *copyOf, started, now time.Time) *threeWay {
	held := ours.digestOrZero()
	history := historyOf(&held)
	m := &threeWay{
		ours: ours, theirs: theirs, base: history.shared(historyOf(&theirs.digest)),
		started: uint64(started.UnixMilli()), now: uint64(now.UnixMilli()),
	}
	m.ourDrops = min(m.base, held.Floor)
	if theirs.digest.Generation <= history.trimmed {
		m.ourDrops = held.Floor // it may be an ancestor that was trimmed from our lineage
	}
	return m
}

// differences lists the keys under which the two states differ, sorted.
func (m *threeWay) differences() []string {
	var keys []string
	for _, c := range []*copyOf{m.ours, m.theirs} {
		if c == nil {
			continue
		}
		c.tree.each(func(e *Entry) bool {
			if a, b := m.ours.get(e.Key), m.theirs.get(e.Key); a == nil || b == nil || !sameEntry(a, b) {
				keys = append(keys, e.Key)
			}
			return true
		})
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// entry is the merged entry under a key in which the two states differ.
func (m *threeWay) entry(key string) Entry {
	ours, theirs := m.ours.get(key), m.theirs.get(key)
	switch {
	case ours == nil && theirs.Version <= m.ourDrops:
		return m.withdrawn(theirs)
	case ours == nil:
		return *theirs
	case theirs == nil && ours.Version <= min(m.base, m.theirs.digest.Floor):
		return m.withdrawn(ours)
	case theirs == nil || theirs.Version <= m.base:
		return *ours
	case ours.Version <= m.base:
		return *theirs
	case m.oursIsLater(ours, theirs):
		return m.overriding(ours, theirs)
	case m.adoptedSuccessor(ours, theirs):
		return *ours
	case m.onlyAdopted(ours, theirs):
		return *theirs
	default:
		return m.overriding(theirs, ours)
	}
}

// adoptedSuccessor reports whether ours is another author's write that beats theirs, and that was probably adopted in its
// place. The time of a copy does not show when it was signed.
func (m *threeWay) adoptedSuccessor(ours, theirs *Entry) bool {
	owner := m.theirs.digest.Owner
	w := origin.Of(owner, ours)
	mayBeAncestor := m.theirs.digest.Generation <= historyOf(&m.ours.digest).trimmed && theirs.Version < ours.Version
	return mayBeAncestor && w.Author != owner && w.CompareOrigin(origin.Of(owner, theirs)) > 0
}

// onlyAdopted reports whether ours is an adopted copy, and theirs a write of the owner. On an old disk, the owner may adopt
// what was deleted long ago. That must not lift its write above those that have replaced it.
func (m *threeWay) onlyAdopted(ours, theirs *Entry) bool {
	owner := m.theirs.digest.Owner
	return m.guarded && origin.Of(owner, ours).Copy && !origin.Of(owner, theirs).Copy && !isWithdrawal(theirs)
}

// nameSource makes a merged entry name the commit that first signed it. By its new version alone, a node that has seen
// it go would take it for a new write. An entry whose clock was raised is one.
func (m *threeWay) nameSource(e *Entry) {
	w := origin.Of(m.theirs.digest.Owner, e)
	if w.Copy {
		return
	}
	var source origin.Source
	for _, c := range []*copyOf{m.ours, m.theirs} {
		if signed := c.get(e.Key); m.marksFit && signed != nil && sameEntry(signed, e) {
			source = origin.HistoryOf(&c.digest).SourceOf(signed)
		}
	}
	e.Ext = w.WithSource(source)
}

// ownEntry is the merged entry under a key that describes the running process alone.
func (m *threeWay) ownEntry(key string) Entry {
	if ours := m.ours.get(key); ours != nil {
		return *ours
	}
	return m.withdrawn(m.theirs.get(key))
}

// withdrawn is the tombstone for e, which one side has deleted so long ago that it dropped the tombstone.
func (m *threeWay) withdrawn(e *Entry) Entry {
	ext := origin.MarkWithdrawal(nil, e)
	switch {
	case m.guarded: // the key may have been created again, with a lower clock
		ext = origin.Of(m.theirs.digest.Owner, e).MarkEnded(nil, origin.Freed)
	case e.Tombstone:
		return *e
	}
	return Entry{Key: e.Key, Clock: e.Clock, Tombstone: true, Written: m.now, Ext: ext}
}

// oursIsLater orders two entries that were both written after the states parted. Their clocks were counted apart, so the wall clock
// of the owner decides. A withdrawal is no write: it ranks right after the value that it ended, and never ends one of a higher clock.
func (m *threeWay) oursIsLater(ours, theirs *Entry) bool {
	ourTime, weWithdrew := origin.Written(ours)
	theirTime, theyWithdrew := origin.Written(theirs)
	inThisProcess := ourTime >= m.started && ourTime <= m.now && ourTime != theirTime
	if owner := m.theirs.digest.Owner; m.guarded { // these times never precede that of a replaced write
		ourTime, theirTime = origin.Of(owner, ours).Time(), origin.Of(owner, theirs).Time()
	}
	switch {
	case weWithdrew && !theyWithdrew:
		return ours.Clock >= theirs.Clock && ourTime >= theirTime
	case !weWithdrew && inThisProcess:
		return true // even if the wall clock was set back
	case theyWithdrew && !weWithdrew:
		return ours.Clock > theirs.Clock || ourTime > theirTime
	}
	return cmp.Or(cmp.Compare(ourTime, theirTime), cmp.Compare(ours.Clock, theirs.Clock)) >= 0
}

// isReplaced reports whether another owner's write beats the value winner, and would do so if no state had been lost:
// it was written later, or it beats loser too. A delete always counts, because readers may have seen it.
func (s *State) isReplaced(winner, loser Record) bool {
	return winner.Live() && slices.ContainsFunc(s.Writers(winner.Entry.Key), func(other Record) bool {
		if w := other.write(); w.Ending() == origin.Freed { // it has lost its rank, but still names its write
			return w.Author != winner.Owner && w.Clock > winner.Entry.Clock && w.Time() >= winner.write().Time()
		}
		if other.Owner == winner.Owner || !other.beats(winner) {
			return false
		}
		deleted := !other.Live() && (!isWithdrawal(other.Entry) || other.write().Ending() == origin.Lapsed)
		if expired := other.Live() && !s.Visible(other).Live(); deleted || expired || other.write().Time() >= winner.write().Time() {
			return true
		}
		return other.Author() != winner.Owner && other.beats(loser)
	})
}

// overriding is winner with a clock that beats, in the merged view, every entry of other owners that loser had beaten.
// A value that has been replaced would return with such a clock, so the higher of the two clocks decides instead.
func (m *threeWay) overriding(winner, loser *Entry) Entry {
	e, owner := *winner, m.theirs.digest.Owner
	w, lost := origin.Of(owner, winner), origin.Of(owner, loser)
	switch {
	case w.Copy && w.Ending() == origin.Freed && w.Clock > lost.Clock: // the value that it has withdrawn had beaten loser
	case w.Copy && w.CompareOrigin(lost) < 0: // it ranks by its origin, whatever its clock
		return *loser
	case e.Clock > loser.Clock:
	case lost.Ending() == origin.Freed: // it beats nothing
	case m.replaced(winner, loser) && loser.Clock > e.Clock:
		return *loser
	case m.replaced(winner, loser):
	case sameWrite(winner, loser) || isWithdrawal(winner) || loser.Clock == math.MaxUint64:
		e.Clock = loser.Clock
	default:
		e.Clock = loser.Clock + 1
	}
	if ranksHigher := e.Clock > winner.Clock && !w.Copy; ranksHigher && m.guarded && m.marksFit {
		e.Ext = w.MarkRaised()
		raiseTime(&e, lost.Time()) // like any write that replaces another
	}
	return e
}

// sameWrite reports whether a and b stem from one write, of which merges may have changed version and clock.
func sameWrite(a, b *Entry) bool {
	return a.Written == b.Written && a.Tombstone == b.Tombstone && bytes.Equal(a.Value, b.Value) &&
		a.ContentType == b.ContentType && a.Expires == b.Expires
}

func isWithdrawal(e *Entry) bool {
	_, withdrawal := origin.Written(e)
	return withdrawal
}
