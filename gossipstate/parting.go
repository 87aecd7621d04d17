package gossipstate

import (
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
)

// This file finds the version at which two states of one owner have parted.

// parting describes what two diverged states have in common.
type parting struct {
	owner      ID
	generation Generation // the latest that both include; 0 if there is none
	// An entry at or below base was there before the two parted. That holds because every change, merges included, puts what it
	// changes at a version above all that came before.
	base Version
	// ourDrops is the version up to which an entry that ours lacks was deleted there, and its tombstone dropped since.
	ourDrops Version
	mayFork  bool // both may have signed the versions above base in that generation
	reverted bool // see Recovered.Reverted
}

// partingOf compares the state of a process, which may be nil, with one that it has lost.
//
// After a start on an old disk, the lineages give the base. After a revert they give too high a version, because the process
// cannot know which of its writes preceded the snapshot. Only a proof counts then: with too low a base, a key whose tombstone is
// gone can return, but with too high a one, a write would be taken for deleted.
func (s *State) partingOf(ours, theirs *copyOf, lost Lost) parting {
	own := ours.digestOrZero()
	mine, other := historyOf(&own), historyOf(&theirs.digest)
	last, before := mine.shared(other)
	p := parting{owner: theirs.digest.Owner, generation: last.Generation, base: last.Version}
	if last.Generation > max(mine.settled, other.settled) {
		p.reverted = slices.Contains(lost.Own, last.Generation)
		p.mayFork = p.reverted || s.forked(ours, theirs, last.Version)
	}
	if p.mayFork {
		proven := max(before, newestEqual(ours, theirs))
		if lost.Held > proven && !s.forked(ours, theirs, lost.Held) { // the peer may have been reverted too
			proven = lost.Held
		}
		p.base = min(last.Version, proven)
	}
	p.ourDrops = min(p.base, own.Floor)
	if theirs.digest.Generation <= mine.trimmed && !p.mayFork {
		p.ourDrops = own.Floor // it may be an ancestor that was trimmed from our lineage
	}
	return p
}

// newestEqual returns the highest version of a client's value that a and b both have, or 0. Other entries prove nothing, because
// both branches may have adopted the same key or carried the same tombstone at one version.
func newestEqual(a, b *copyOf) (version Version) {
	a.tree.each(func(e *Entry) bool {
		if w := origin.Of(a.digest.Owner, e); e.Tombstone || w.Copy || w.Source().Version != 0 {
			return true
		}
		if other := b.get(e.Key); other != nil && sameEntry(e, other) {
			version = max(version, e.Version)
		}
		return true
	})
	return version
}

// isAmbiguous reports whether both states may have a commit with that name.
func (p *parting) isAmbiguous(commit origin.Source) bool {
	return p.mayFork && commit.Owner == p.owner && commit.Generation == p.generation && commit.Version > p.base
}
