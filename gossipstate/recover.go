package gossipstate

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file merges two states of one owner that have diverged: the one that it runs on, and one that it had lost.
//
// Invariant: the two states count as two writers, so a write never wins because it was recovered. A merge raises a clock only for
// the owner's latest write of one of its own keys.

// Lost is a state of its own that a peer has returned to an owner.
type Lost struct {
	State *State  // holds the owner's copy
	Held  Version // a version of the owner's present history that this peer was seen to hold earlier; 0 if unknown
	// Own lists the generations in which the running process has signed the owner's present state.
	Own []Generation
	// Settled is a version of the owner's present history that all holders have had; 0 if unknown.
	Settled Version
	// Omitted holds the last version of those earlier generations that the present state includes, but has no room to list.
	Omitted map[Generation]Version
}

// Recovered describes a merge.
type Recovered struct {
	Restored []string // keys that get the value of the lost state, sorted
	Deleted  []string // keys that the lost state had deleted, sorted
	Reverted bool     // the lost state continues one of the running process, which has therefore gone back in time
}

// PrepareMerge is like Prepare, for an owner that has received a state of its own that its current state lacks. That state's
// generation must be earlier than self's. The pending state merges the two by key:
//
//   - A key that only one of them changed since they diverged keeps that change.
//   - A key that both changed keeps the write with the higher clock, and on a tie the lost one.
//   - But an owned key keeps a write without a condition that was made after the lost state.
//
// It returns a *QuotaError if the merged state is too large, errVersionExhausted, or ErrNotFound if lost holds no such state.
func (s *State) PrepareMerge(self Self, lost Lost, sign wire.Signer, now time.Time, forgetBefore uint64) (*Pending, Recovered, error) {
	theirs := lost.State.owners[self.ID]
	if theirs == nil || theirs.digest.Generation >= self.Generation {
		return nil, Recovered{}, fmt.Errorf("%w: no earlier state of %s to merge", ErrNotFound, self.ID)
	}
	self.Lineage = true
	p, err := s.begin(self, theirs.digest.Version)
	if err != nil {
		return nil, Recovered{}, err
	}
	d, held := &p.next.digest, p.held.digestOrZero()
	if !p.quota.Allow(&held) || !p.quota.Allow(&theirs.digest) {
		p.limit = s.cfg.Domain.Limits() // the quota was higher when these writes were accepted
	}
	m := threeWay{
		ours: p.held, theirs: theirs, parting: s.partingOf(p.held, theirs, lost),
		running: lost.Own, now: uint64(now.UnixMilli()), guarded: s.merged.guard != nil,
	}
	recovered := Recovered{Reverted: m.reverted}
	keys := differences(p.held, theirs)
	// Sources must not be the reason why a merge exceeds the quota.
	m.sourcesFit = int64(len(keys))*origin.MaxSourceSize <= int64(p.limit.Bytes)-int64(held.Bytes+theirs.digest.Bytes)
	for _, key := range keys {
		e := m.ownEntry(key)
		if s.recoverable(key) {
			e = m.entry(key)
		}
		if m.guarded && Shared(s.cfg.Domain.Topic, key) {
			m.rank(&e)
		}
		recovered.note(p.held.get(key), &e)
		s.noteRewrite(d, &e, p.held.get(key))
		s.noteRewrite(d, &e, theirs.get(key))
		// Every entry in which the two differ gets the new version, so that a delta from either leads to the merged state.
		e.Version = d.Version
		p.put(e, s.hasher)
	}
	d.Floor, d.Lineage = max(d.Floor, theirs.digest.Floor), mergeLineages(d, &theirs.digest)
	d.Rewritten, d.Lowered = max(d.Rewritten, theirs.digest.Rewritten), max(d.Lowered, theirs.digest.Lowered)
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

// differences lists the keys under which two states differ, sorted. Either may be nil.
func differences(a, b *copyOf) []string {
	var keys []string
	for _, c := range []*copyOf{a, b} {
		if c == nil {
			continue
		}
		c.tree.each(func(e *Entry) bool {
			if x, y := a.get(e.Key), b.get(e.Key); x == nil || y == nil || !sameEntry(x, y) {
				keys = append(keys, e.Key)
			}
			return true
		})
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// threeWay is a three-way merge of two states of one owner.
type threeWay struct {
	parting
	ours, theirs *copyOf      // ours is nil when the owner has no state yet
	running      []Generation // see Lost.Own
	now          uint64       // unix ms
	guarded      bool         // the State has a Guard
	sourcesFit   bool         // the quota has room for a source in each merged entry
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
	case Internal(key) && ours.Written > theirs.Written && !isWithdrawal(ours):
		return *ours // it describes what runs now, and no client counts its clock
	case m.isLatest(ours, theirs):
		return raisedAbove(*ours, theirs)
	case m.oursWins(ours, theirs):
		return *ours
	}
	return *theirs
}

// isLatest reports whether ours is a write of an owned key, without a condition, that cannot have preceded theirs.
func (m *threeWay) isLatest(ours, theirs *Entry) bool {
	process, lost := origin.Process(ours), &m.theirs.digest
	switch {
	case process == 0, sameWrite(ours, theirs):
		return false
	case Includes(lost, process, 1): // that process may have written it before the states parted
		return !succeeds(theirs, ours)
	case slices.Contains(m.running, process):
		return true
	}
	return process > lost.Generation
}

// raisedAbove returns e with a higher clock than other, so that the versions of the key never go back.
func raisedAbove(e Entry, other *Entry) Entry {
	e.Clock = max(e.Clock, other.Clock, other.Clock+1) // the sum may wrap
	return e
}

// oursWins orders two entries as if they came from two owners. theirs wins a tie, because peers hold it.
func (m *threeWay) oursWins(ours, theirs *Entry) bool {
	a, b := origin.Of(m.owner, ours), origin.Of(m.owner, theirs)
	switch weFreed, theyFreed := a.Ending() == origin.Freed, b.Ending() == origin.Freed; {
	case weFreed && !theyFreed:
		return ends(a, b)
	case theyFreed && !weFreed:
		return !ends(b, a)
	case a.Clock != b.Clock:
		return a.Clock > b.Clock
	case a.Author != b.Author, a.Author != m.owner && a.Time() != b.Time():
		return a.CompareOrigin(b) > 0
	}
	ourTime, _ := origin.Written(ours)
	theirTime, _ := origin.Written(theirs)
	if ourTime != theirTime {
		return false // a tie, even if ours was signed again with a higher clock to beat an adopted copy
	}
	return succeeds(ours, theirs) && !succeeds(theirs, ours) // ours has withdrawn or adopted that very write
}

// ends reports whether freed, the withdrawal of a replaced value, stands for w or for a successor of it. It beats no other write.
func ends(freed, w origin.Write) bool {
	return freed.Time() == w.Time() || freed.Time() > w.Time() && freed.Clock >= w.Clock
}

// rank gives a merged shared entry of the owner its place among the writes that readers have seen.
func (m *threeWay) rank(e *Entry) {
	if w := origin.Of(m.owner, e); w.Copy {
		if !e.Tombstone && m.isAmbiguous(w.Source()) { // the owner has signed its own write again, to beat an adopted copy
			e.Ext = w.WithoutSource()
		}
		return
	}
	// Readers order an author's writes with the same clock by time, and would otherwise keep the loser of a tie. The winner names
	// no source then: a node that shows the loser may have a commit of that name from another branch.
	if ours := m.ours.get(e.Key); ours != nil && !isWithdrawal(e) {
		w, loser := origin.Of(m.owner, e), origin.Of(m.owner, ours)
		if w.SameOrigin(loser) && !sameWrite(e, ours) && w.CompareOrigin(loser) <= 0 {
			e.Ext = w.WithTime(loser.Time() + 1)
			return
		}
	}
	e.Ext = origin.Of(m.owner, e).WithSource(m.sourceOf(e))
}

// sourceOf returns the commit that first signed e. By its new version alone, a node that has seen e go would take it for a new
// write. It returns none if both branches of a fork may have a commit of that name.
func (m *threeWay) sourceOf(e *Entry) origin.Source {
	for _, c := range []*copyOf{m.theirs, m.ours} {
		if signed := c.get(e.Key); m.sourcesFit && signed != nil && sameEntry(signed, e) {
			if source := origin.HistoryOf(&c.digest).SourceOf(signed); !m.isAmbiguous(source) {
				return source
			}
		}
	}
	return origin.Source{}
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
		ext = origin.Of(m.owner, e).MarkEnded(nil, origin.Freed)
	case e.Tombstone:
		return *e
	}
	return Entry{Key: e.Key, Clock: e.Clock, Tombstone: true, Written: m.now, Ext: ext}
}

// sameWrite reports whether a and b stem from one write, of which merges may have changed the version.
func sameWrite(a, b *Entry) bool {
	return a.Written == b.Written && a.Tombstone == b.Tombstone && bytes.Equal(a.Value, b.Value) &&
		a.ContentType == b.ContentType && a.Expires == b.Expires
}

func isWithdrawal(e *Entry) bool {
	_, withdrawal := origin.Written(e)
	return withdrawal
}
