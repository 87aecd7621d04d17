package gossipstate

import (
	"bytes"

	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
)

// This file detects forks. A process that is reverted together with its memory keeps its generation, and signs versions that it
// has signed before. Lineages cannot show that, but the entries do:
//
//  1. Node A is saved at version 7. It writes k at version 8, and B copies that.
//  2. A is reverted, and writes x at version 8 and y at version 9.
//  3. B is offered version 9, which claims to continue B's copy. But it has x at version 8, which B's copy lacks. It also lacks
//     k, although its floor shows that no later tombstone was dropped. Either fact proves the fork.
//
// Invariant: no two states of one history contradict each other, so a replica never refuses a copy by mistake.

// succeeds reports whether next has a higher clock than old, or is the same write: signed again, or withdrawn. The relation is
// transitive. An owner that replaces an entry in any other way records that in Digest.Rewritten.
func succeeds(next, old *Entry) bool {
	if next.Clock != old.Clock {
		return next.Clock > old.Clock
	}
	nextWritten, _ := origin.Written(next)
	oldWritten, _ := origin.Written(old)
	if nextWritten != oldWritten {
		return false
	}
	return next.Tombstone || !old.Tombstone && bytes.Equal(next.Value, old.Value)
}

// noteRewrite updates d.Rewritten and d.Lowered for a change that replaces old, which may be nil, by next.
func (s *State) noteRewrite(d *Digest, next, old *Entry) {
	if old == nil || !s.recoverable(old.Key) || succeeds(next, old) {
		return
	}
	if d.Rewritten = d.Version; lowers(next, old) {
		d.Lowered = d.Version
	}
}

// lowers reports whether next has a lower clock than old, under a key whose clock decides a merge. Merges often lower the clocks
// of internal keys, and that must not hide the loss of a client's write.
func lowers(next, old *Entry) bool { return next.Clock < old.Clock && !Internal(old.Key) }

// rulesOut reports whether the state under d, which has the entry found under the key of e, cannot come from a state that had e
// at version common. found and e may be nil.
func rulesOut(d *Digest, found, e *Entry, common Version) bool {
	if e == nil || e.Version > common {
		return false
	}
	mayHaveGone := d.Floor > common // it takes a later tombstone to remove a value
	if e.Tombstone {
		mayHaveGone = d.Floor >= e.Version
	}
	switch {
	case found == nil:
		return !mayHaveGone
	case found.Version <= common:
		return !sameEntry(found, e)
	case mayHaveGone: // the key may have been created again
		return false
	case lowers(found, e):
		return d.Lowered <= common
	case d.Rewritten > common:
		return false
	}
	return !succeeds(found, e)
}

// comparison tests two states of one owner that both claim to include its state at the version common.
type comparison struct {
	state  *State
	a, b   *Digest
	common Version
}

// contradicts reports whether the entries that the two states have under key prove a fork. Either may be nil. An owner that
// does not sign Digest.Rewritten merges no fork, so none is reported for it.
func (c comparison) contradicts(key string, a, b *Entry) bool {
	if c.a.Rewritten == 0 || c.b.Rewritten == 0 || !c.state.recoverable(key) {
		return false
	}
	return rulesOut(c.b, b, a, c.common) || rulesOut(c.a, a, b, c.common)
}

// forked reports whether a and b cannot both come from one state at version common. It takes time in proportion to their size.
func (s *State) forked(a, b *copyOf, common Version) bool {
	c := comparison{s, &a.digest, &b.digest, common}
	for _, key := range differences(a, b) {
		if c.contradicts(key, a.get(key), b.get(key)) {
			return true
		}
	}
	return false
}

// forksFrom is like forked for an update, which turns held into next by the given swaps and removals.
func (s *State) forksFrom(held, next *copyOf, swaps []swap, removed []string) bool {
	if held == nil || !Includes(&next.digest, held.digest.Generation, held.digest.Version) {
		return false // wouldUndo has decided
	}
	if held.digest.Generation <= historyOf(&next.digest).settled {
		return false // the owner may have lost that state, and used its versions again
	}
	c := comparison{s, &held.digest, &next.digest, held.digest.Version}
	for _, sw := range swaps {
		if after := sw.after.content(); after != nil && c.contradicts(after.Key, sw.before.content(), after) {
			return true
		}
	}
	for _, key := range removed {
		if c.contradicts(key, held.get(key), nil) {
			return true
		}
	}
	return false
}

// Lacks reports whether other's copy of owner has writes that the copy in s does not include.
func (s *State) Lacks(owner ID, other *State) bool {
	ours, theirs := s.owners[owner], other.owners[owner]
	switch {
	case ours == nil || theirs == nil:
		return theirs != nil
	case !Includes(&ours.digest, theirs.digest.Generation, theirs.digest.Version):
		return true
	case theirs.digest.Generation <= historyOf(&ours.digest).settled:
		return false
	}
	return s.forked(ours, theirs, theirs.digest.Version)
}

// NeverHad reports whether the copy of source.Owner proves that the commit source did not contain the write r. That write is then
// from another branch of a fork.
func (s *State) NeverHad(source origin.Source, r Record) bool {
	c := s.owners[source.Owner]
	if c == nil || c.digest.Rewritten == 0 {
		return false
	}
	mayHaveGone := c.digest.Floor > source.Version // it takes a later tombstone to remove a value
	if !r.Live() {
		mayHaveGone = c.digest.Floor >= source.Version
	}
	if mayHaveGone {
		return false
	}
	found, clock := c.get(r.Entry.Key), r.write().Clock
	switch {
	case found == nil, found.Version < source.Version:
		return true
	case found.Clock < clock:
		return c.digest.Lowered <= source.Version
	case found.Clock > clock, !r.Live(), c.digest.Rewritten > source.Version:
		return false
	}
	written, _ := origin.Written(found)
	return written != r.Entry.Written
}
