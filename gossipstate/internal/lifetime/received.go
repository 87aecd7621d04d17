package lifetime

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file records which writes a node has received: a version vector with exceptions, as in WinFS. For example:
//
//  1. Node A writes key k at version 5. B copies it, so the write counts as received on B.
//  2. B drops A's copy. It keeps a mark of the copy's version, and pins k.
//  3. k is deleted, and the tombstone is dropped. The write still counts as received, so B refuses it if it returns.
//  4. Suppose instead that B ends the pin because no node may adopt k. The write has not been replaced, so B records it
//     as undecided: an exception that does not count as received, and may return.
//
// Invariant: if a write counts as received, then the node shows it, or it has been replaced. An owner removes only
// values that have been replaced, so this holds for all versions of a held copy. It still holds when the copy is
// dropped, because the entries that the node showed are pinned, and those that it could not decide about become
// exceptions. Counting a write wrongly would delete it, so whenever a bound is reached, the node counts fewer writes.

const (
	// maxMarks is how many marks a topic keeps. A dropped owner takes one for each of its recent starts. Guess.
	maxMarks = 8192
	// maxExceptions bounds each kind of exception. Guess.
	maxExceptions = 4096
)

// MarksSum returns a checksum of a topic's marks, or 0 if it has none.
func (e *Engine) MarksSum(name string) uint64 { return e.topics[name].receipts.sum }

// sourced is an entry with the commit in which its write was first signed.
type sourced struct {
	gossipstate.Record
	source origin.Source
}

// writeID names a write in all its copies. Key and Author are the first 8 bytes of the key's hash and of the author.
type writeID struct{ Key, Clock, Author, Time uint64 }

func idOf(r gossipstate.Record) writeID {
	w, key := writeOf(r), wire.KeyHash(r.Entry.Key)
	return writeID{binary.BigEndian.Uint64(key[:]), uint64(w.Clock), binary.BigEndian.Uint64(w.Author[:]), w.Time()}
}

func (id writeID) compare(other writeID) int {
	return cmp.Or(cmp.Compare(id.Key, other.Key), cmp.Compare(id.Clock, other.Clock),
		cmp.Compare(id.Author, other.Author), cmp.Compare(id.Time, other.Time))
}

// isNewer reports whether a was written after b. If b nevertheless beats a, then either the two were concurrent, or a
// was written after b had been dropped and did not continue from b's clock: a was stored before release 0.6, or its author
// had yet to learn the dropped clock, or has overwritten a late write. No node can tell which, so none counts a as replaced.
func isNewer(a, b gossipstate.Record) bool { return writeOf(a).Time() > writeOf(b).Time() }

// NoteDroppedTime records the origin.Write.Time of an entry that has left the state. The latest is stored, because a
// key that this node creates must count as newer than all such entries, even if the wall clock is behind after a
// restart.
func (t *topic) NoteDroppedTime(time uint64) { t.droppedTime.raise(time) }

// DroppedTime returns the largest argument of NoteDroppedTime, or 0.
func (t *topic) DroppedTime() uint64 { return t.droppedTime.value }

// receipts holds what a node has received, apart from what its copies show.
type receipts struct {
	marks     map[wire.ID][]mark
	count     int                       // of marks
	sum       uint64                    // of their checksums
	undecided []writeID                 // sorted; writes that do not count as received although a mark or a copy covers them
	extra     map[writeID]origin.Source // adopted writes that count as received although no mark or copy covers them
	changed   bool                      // since the last Save
}

func (r *receipts) add(m mark) {
	marks := r.marks[m.Owner]
	i := slices.IndexFunc(marks, func(old mark) bool {
		return old.Generation == m.Generation && old.AndEarlier == m.AndEarlier && old.Hearsay == m.Hearsay
	})
	switch {
	case i < 0:
		put(&r.marks, m.Owner, append(marks, m))
		r.count, r.sum, r.changed = r.count+1, r.sum+m.checksum(), true
	case m.Version > marks[i].Version:
		r.sum += m.checksum() - marks[i].checksum()
		marks[i], r.changed = m, true
	}
}

func (r *receipts) forget(owner wire.ID) { r.remove(owner, func(mark) bool { return true }) }

// remove removes the marks of owner that match.
func (r *receipts) remove(owner wire.ID, matches func(mark) bool) {
	var kept []mark
	for _, m := range r.marks[owner] {
		if matches(m) {
			r.count, r.sum, r.changed = r.count-1, r.sum-m.checksum(), true
		} else {
			kept = append(kept, m)
		}
	}
	if delete(r.marks, owner); kept != nil {
		r.marks[owner] = kept
	}
}

// discount stops all of an owner's values from counting as received. It keeps the time by which the owner's tombstones
// are recognized; see predatesMark.
func (r *receipts) discount(owner wire.ID, newest uint64) {
	for _, m := range r.marks[owner] {
		newest = max(newest, m.Newest)
	}
	r.forget(owner)
	r.add(mark{Owner: owner, Newest: newest})
}

// all returns the marks, the newest first.
func (r *receipts) all() (all []mark) {
	for _, owner := range slices.SortedFunc(maps.Keys(r.marks), wire.ID.Compare) {
		all = append(all, r.marks[owner]...)
	}
	slices.SortStableFunc(all, func(a, b mark) int { return cmp.Compare(b.Newest, a.Newest) })
	return all
}

// trim forgets the oldest owners if there are too many marks. It frees a sixteenth of the limit, so that it rarely has
// to run.
func (r *receipts) trim() {
	if r.count > maxMarks {
		for _, m := range r.all()[maxMarks-maxMarks/16:] {
			r.forget(m.Owner)
		}
	}
}

func (r *receipts) isUndecided(id writeID) bool {
	_, found := slices.BinarySearchFunc(r.undecided, id, writeID.compare)
	return found
}

func (r *receipts) addUndecided(id writeID) {
	if i, found := slices.BinarySearchFunc(r.undecided, id, writeID.compare); !found {
		r.undecided, r.changed = slices.Insert(r.undecided, i, id), true
	}
}

// undecidedOf returns the exceptions for key, by rising clock.
func (r *receipts) undecidedOf(key string) []writeID {
	if len(r.undecided) == 0 {
		return nil
	}
	hash := wire.KeyHash(key)
	first := writeID{Key: binary.BigEndian.Uint64(hash[:])}
	start, _ := slices.BinarySearchFunc(r.undecided, first, writeID.compare)
	end := start
	for end < len(r.undecided) && r.undecided[end].Key == first.Key {
		end++
	}
	return r.undecided[start:end]
}

// decide removes the exceptions for shown, and for the older writes that it beats.
func (r *receipts) decide(shown writeID) {
	i, _ := slices.BinarySearchFunc(r.undecided, writeID{Key: shown.Key}, writeID.compare)
	for i < len(r.undecided) && r.undecided[i].compare(shown) <= 0 {
		if r.undecided[i].Time > shown.Time {
			i++
			continue
		}
		r.undecided, r.changed = slices.Delete(r.undecided, i, i+1), true
	}
}

// evidence is how certain a node is that it has received a write.
type evidence uint8

const (
	noEvidence evidence = iota
	hearsay
	certain
)

func (t *topic) received(w *sourced) evidence {
	id := idOf(w.Record)
	switch _, extra := t.receipts.extra[id]; {
	case t.receipts.isUndecided(id):
		return noEvidence
	case extra:
		return certain
	}
	return t.covered(w)
}

// covered is like received, without the exceptions.
func (t *topic) covered(w *sourced) evidence {
	marks := t.receipts.marks[w.source.Owner]
	isOfAnotherBranch := w.Entry != nil && t.state.NeverHad(w.source, w.Record)
	if d, _, held := t.state.Digest(w.source.Owner); held && !isOfAnotherBranch {
		accounted, floor := w.Entry != nil && t.accountsFor(d.Owner, w.Record), d.Floor
		if accounted {
			floor = d.Version
		}
		marks = slices.Concat(marksOfHeld(&d, accounted), omittedOf(marks, floor, 0, allKeys), marks)
	}
	return coveredBy(marks, w)
}

// accountsFor reports whether owner's copy has r, or a newer entry under its key.
func (t *topic) accountsFor(owner wire.ID, r gossipstate.Record) bool {
	held := t.state.GetOwned(owner, r.Entry.Key)
	return held.Entry != nil && !isNewer(r, held)
}

func coveredBy(marks []mark, w *sourced) (best evidence) {
	for i := range marks {
		switch {
		case !marks[i].covers(w):
		case marks[i].Hearsay:
			best = hearsay
		default:
			return certain
		}
	}
	return best
}

// noteReceived updates the exceptions after a change of owner's copy.
func (t *topic) noteReceived(owner wire.ID, change *gossipstate.Result) {
	r := &t.receipts
	for _, e := range change.Changed {
		if len(r.undecided) > 0 {
			t.noteShown(e.Key)
		}
		w := sourced{gossipstate.Record{Owner: owner, Entry: e}, origin.Of(owner, e).Source()}
		if w.source.Version == 0 || len(r.extra) >= maxExceptions || t.covered(&w) != noEvidence {
			continue
		}
		if t.countsAsExtra(w.Record) {
			put(&r.extra, idOf(w.Record), w.source)
			r.changed = true
		}
	}
}

// countsAsExtra reports whether to record an adopted write as received. Deletes are recorded only while the list is
// less than half full.
func (t *topic) countsAsExtra(r gossipstate.Record) bool {
	if r.Live() {
		return t.isDecided(r)
	}
	return !r.Withdrawn() && len(t.receipts.extra) < maxExceptions/2
}

func (t *topic) noteShown(key string) {
	if shown := t.state.Get(key); shown.Entry != nil && writeOf(shown).Ending() == 0 {
		t.receipts.decide(idOf(shown))
	}
}

// isDecided reports whether the value r is shown, has expired, or has certainly been replaced.
func (t *topic) isDecided(r gossipstate.Record) bool {
	shown := t.state.Get(r.Entry.Key)
	switch {
	case t.expired(r.Entry):
		return true
	case shown.Entry == nil, isNewer(r, shown):
		return false
	}
	order := writeOf(shown).CompareOrigin(writeOf(r))
	return order > 0 || (order == 0 && shown.Live())
}

// noteRemoved keeps the invariant for an entry that was removed by this node, and not by its owner.
func (t *topic) noteRemoved(w *sourced) {
	switch {
	case !w.Live(), t.isDecided(w.Record), t.received(w) == noEvidence:
	case len(t.receipts.undecided) < maxExceptions:
		t.receipts.addUndecided(idOf(w.Record))
	default:
		t.receipts.forget(w.source.Owner)
		delete(t.receipts.extra, idOf(w.Record))
	}
}

// noteDropped records that the copy with digest d and the given shared entries has been dropped. If keep is false, its
// owner's values are not meant to stay, so they no longer count as received.
func (t *topic) noteDropped(d *wire.Digest, entries []gossipstate.Record, keep bool) {
	newest := t.wall()
	if len(entries) > 0 {
		byTime := func(a, b gossipstate.Record) int { return cmp.Compare(writeOf(a).Time(), writeOf(b).Time()) }
		newest = writeOf(slices.MaxFunc(entries, byTime)).Time()
	}
	switch {
	case len(entries) == 0 && d.Floor == 0:
	case !keep:
		t.receipts.discount(d.Owner, newest)
	default:
		keys := filterOf(entries)
		omitted := omittedOf(t.receipts.marks[d.Owner], d.Floor, newest, keys)
		t.receipts.remove(d.Owner, mark.isOmitted)
		for _, m := range append(omitted, marksOf(d, newest, keys)...) {
			t.receipts.add(m)
		}
	}
	history := origin.HistoryOf(d)
	for _, r := range entries {
		t.noteRemoved(&sourced{r, history.SourceOf(r.Entry)})
	}
	t.receipts.trim()
}

// Damaged records that a stored copy could not be loaded. It resets the topic's receipts, because that copy may have
// held the values of dropped owners.
func (e *Engine) Damaged(name string) { e.topics[name].receipts = receipts{changed: true} }

// IsDropped reports whether this node, or a peer whose report it has applied, has dropped the copy with digest d and
// kept its values. It returns false for a healthy owner, whose copy is needed again.
func (e *Engine) IsDropped(name string, d *wire.Digest) bool {
	t := e.topics[name]
	last := sourced{source: origin.Source{Generation: d.Generation, Version: d.Version}}
	return coveredBy(t.receipts.marks[d.Owner], &last) != noEvidence && t.isUnwell(d.Owner)
}
