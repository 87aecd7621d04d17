package gossipstate

import (
	"math"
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
	// ambiguous is the last version of that generation, above base, that both may have signed; 0 if there is none.
	ambiguous Version
	reverted  bool // see Recovered.Reverted
}

// partingOf compares the state of a process, which may be nil, with one that it has lost.
//
// The lineages give too high a base if the owner was reverted, because it cannot know which of its writes preceded the snapshot.
// Nor can it tell, once it has restarted, whether it was reverted. So only a proof counts: with too low a base, a key whose
// tombstone is gone can return, but with too high a one, a write would be taken for deleted.
func (s *State) partingOf(ours, theirs *copyOf, lost Lost) parting {
	own := ours.digestOrZero()
	mine, other := historyOf(&own), historyOf(&theirs.digest)
	for generation, version := range lost.Omitted {
		mine.add(ancestor{Generation: generation, Version: version})
	}
	last, before := mine.shared(other)
	p := parting{owner: theirs.digest.Owner, generation: last.Generation, base: last.Version}
	isRecent := last.Generation > max(mine.settled, other.settled)
	p.reverted = isRecent && slices.Contains(lost.Own, last.Generation)
	switch {
	case !isRecent:
	case p.reverted, s.forked(ours, theirs, last.Version):
		p.ambiguous = math.MaxUint64
	case last.Version == theirs.digest.Version: // it is an earlier state of ours
	case s.cfg.Domain.Topic == Members: // in doubt, a removed right stays removed
	default:
		p.ambiguous = last.Version
	}
	if p.ambiguous > 0 {
		proven := max(before, newestEqual(ours, theirs))
		for _, held := range []Version{lost.Held, lost.Settled} {
			if held > proven && !s.forked(ours, theirs, held) { // the peer may have been reverted too
				proven = held
			}
		}
		p.base = min(last.Version, proven)
	}
	p.ourDrops = min(p.base, own.Floor)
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
	if commit.Owner != p.owner || commit.Generation != p.generation {
		return false
	}
	return p.base < commit.Version && commit.Version <= p.ambiguous
}
