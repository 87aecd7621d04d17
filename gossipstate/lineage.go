package gossipstate

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// An owner cannot tell whether the store that it starts on is its newest. So each digest says which earlier states it was built
// on, as Kafka's leader epochs do: for each recent generation, the last version whose writes it includes. A replica that holds
// something else knows that the owner has lost writes.

const (
	// maxAncestors is how many earlier generations a lineage lists. Guess: enough for a node that restarts in a loop for an hour
	// under Kubernetes' backoff, at about 7 bytes each in every rumor.
	maxAncestors = 16
	// maxLineage is the longest encoded lineage that an owner signs, in bytes.
	maxLineage = 120
	// maxMembersLineage replaces it on Members. It is what the largest digest there leaves of wire.MaxDigest, with versions below 2^49.
	maxMembersLineage = 109
	// ancestorsFor is how long after its end a generation is listed. Replicas forget a copy long before that.
	ancestorsFor = quarantineFor
)

type ancestor = origin.Ancestor

// lineage is a decoded wire.Lineage.
type lineage struct {
	settled   Generation // every generation up to this one counts as included
	trimmed   Generation // generations up to this one, which is at least settled, may have been omitted from ancestors to fit the size limit
	ancestors []ancestor // by rising generation, all above settled
}

// Includes reports whether the state under d includes all writes that its owner had made at the given generation and version.
// It is true for every older state when d has no lineage, because such a digest replaces them all.
func Includes(d *Digest, generation Generation, version Version) bool {
	return version <= historyOf(d).upTo(generation)
}

// Omits reports whether the lineage of d has no room to tell whether it includes the given state.
func Omits(d *Digest, generation Generation, version Version) bool {
	return generation <= historyOf(d).trimmed && !Includes(d, generation, version)
}

// VersionAt returns the last version that the state under d includes of the generations up to the given one: 0 if it
// continues none of them, and the largest possible version if they are too old to be listed in its lineage.
func VersionAt(d *Digest, generation Generation) (version Version) {
	l := historyOf(d)
	if generation <= l.trimmed {
		return math.MaxUint64
	}
	for _, a := range l.ancestors {
		if a.Generation <= generation {
			version = max(version, a.Version)
		}
	}
	return version
}

// Diverges reports whether the lineage of d, a newer digest than the held one, shows that it lacks writes of the held copy.
// Apply then returns ErrDiverged.
func (s *State) Diverges(d *Digest) bool {
	held := s.owners[d.Owner]
	return held != nil && s.wouldUndo(held, d)
}

// wouldUndo reports whether replacing held by the newer state under d would lose writes. A generation that was trimmed from d's lineage
// counts as included: the owner may be gone, and could then never confirm it.
func (s *State) wouldUndo(held *copyOf, d *Digest) bool {
	old := &held.digest
	if old.Generation == d.Generation || old.Root == d.Root {
		return false
	}
	l := historyOf(d)
	if old.Version <= l.upTo(old.Generation) || old.Generation <= l.trimmed {
		return false
	}
	recoverable := s.cfg.Domain.Topic != Members
	held.tree.each(func(e *Entry) bool {
		recoverable = recoverable || s.recoverable(e.Key)
		return !recoverable
	})
	return recoverable
}

// recoverable reports whether an owner takes key back from its peers. On Members only the access list outlives a process.
func (s *State) recoverable(key string) bool {
	return s.cfg.Domain.Topic != Members || strings.HasPrefix(key, AccessPrefix)
}

// historyOf is the lineage of d with d itself as an ancestor. The zero Digest has none.
func historyOf(d *Digest) *lineage {
	if d.Generation == 0 {
		return &lineage{}
	}
	l, ok := parseLineage(d.Lineage)
	if !ok {
		l = &lineage{settled: d.Generation - 1, trimmed: d.Generation - 1}
	}
	l.add(ancestor{Generation: d.Generation, Version: d.Version})
	return l
}

// continueLineage is the lineage of next, the digest that follows held.
func continueLineage(held, next *Digest) wire.Lineage {
	if held.Generation == next.Generation && held.Lineage != "" {
		return held.Lineage
	}
	l := historyOf(held)
	l.settle(next.Generation)
	return l.encodeFor(next, 0)
}

// mergeLineages is the lineage of d once it includes the state under other too.
func mergeLineages(d, other *Digest) wire.Lineage {
	l, theirs := historyOf(d), historyOf(other)
	l.settled, l.trimmed = max(l.settled, theirs.settled), max(l.trimmed, theirs.trimmed)
	for _, a := range theirs.ancestors {
		l.add(a)
	}
	return l.encodeFor(d, other.Generation)
}

// upTo is the last included version of generation; 0 when none is known to be.
func (l *lineage) upTo(generation Generation) Version {
	if generation <= l.settled {
		return math.MaxUint64
	}
	if i, listed := l.find(generation); listed {
		return l.ancestors[i].Version
	}
	return 0
}

// shared returns the newest state that both l and other include, and the newest version that they share in another generation.
// Both are zero if there is none.
func (l *lineage) shared(other *lineage) (last ancestor, before Version) {
	for _, a := range slices.Concat(l.ancestors, other.ancestors) {
		a.Version = min(a.Version, l.upTo(a.Generation), other.upTo(a.Generation))
		switch {
		case a.Generation == last.Generation:
		case a.Version > last.Version:
			last, before = a, last.Version
		default:
			before = max(before, a.Version)
		}
	}
	return last, before
}

func (l *lineage) find(generation Generation) (int, bool) {
	return slices.BinarySearchFunc(l.ancestors, generation, func(a ancestor, g Generation) int { return cmp.Compare(a.Generation, g) })
}

func (l *lineage) add(a ancestor) {
	if i, listed := l.find(a.Generation); listed {
		l.ancestors[i].Version = max(l.ancestors[i].Version, a.Version)
	} else {
		l.ancestors = slices.Insert(l.ancestors, i, a)
	}
}

// settle stops listing the generations that had ended ancestorsFor before current began. A generation holds its start in unix
// seconds above 16 random bits, and has ended when the next one begins.
func (l *lineage) settle(current Generation) {
	const span = Generation(ancestorsFor/time.Second) << 16
	for i := 1; i < len(l.ancestors); i++ {
		if next := l.ancestors[i].Generation; next < current && current-next > span {
			l.settled = max(l.settled, next-1)
		}
	}
}

// encodeFor encodes l for the digest d. While it is too long it leaves out the oldest ancestor other than keep.
func (l *lineage) encodeFor(d *Digest, keep Generation) wire.Lineage {
	current, limit := d.Generation, maxLineage
	if d.BeatLength != 0 {
		limit = maxMembersLineage
	}
	l.ancestors = slices.DeleteFunc(l.ancestors, func(a ancestor) bool { return a.Generation <= l.settled || a.Generation >= current })
	l.trimmed = max(l.trimmed, l.settled)
	for {
		encoded := l.encode()
		if len(l.ancestors) <= maxAncestors && len(encoded) <= limit {
			return encoded
		}
		i := slices.IndexFunc(l.ancestors, func(a ancestor) bool { return a.Generation != keep })
		l.trimmed = max(l.trimmed, l.ancestors[i].Generation)
		l.ancestors = slices.Delete(l.ancestors, i, i+1)
	}
}

// encode writes varints: settled, trimmed less settled, and for each ancestor its generation less the one before, and its version.
func (l *lineage) encode() wire.Lineage {
	b := binary.AppendUvarint(nil, uint64(l.settled))
	b = binary.AppendUvarint(b, uint64(l.trimmed-l.settled))
	before := l.settled
	for _, a := range l.ancestors {
		b = binary.AppendUvarint(b, uint64(a.Generation-before))
		b = binary.AppendUvarint(b, uint64(a.Version))
		before = a.Generation
	}
	return wire.Lineage(b)
}

// parseLineage decodes a lineage; ok is false for an empty or malformed one.
func parseLineage(encoded wire.Lineage) (l *lineage, ok bool) {
	settled, trimmed, ancestors, ok := origin.ParseLineage(encoded)
	return &lineage{settled, trimmed, ancestors}, ok
}
