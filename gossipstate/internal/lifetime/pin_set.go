package lifetime

import (
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file holds pinSet, a compact container of pins. For example:
//
//  1. Node A deletes most of its keys and drops the tombstones while B is away.
//  2. B returns, and one update of A makes it pin all those values.
//  3. The pins have the same owner, kind and time, so they share one pinGroup, and each keeps only its entry and the
//     version of its source.
//  4. A review ends the pins. When the last one is removed, the set releases its maps.

// EntryFootprint is what the memory budget counts for an entry, besides its size.
var EntryFootprint = gossipstate.Footprint(&wire.Digest{Entries: 1}) - gossipstate.Footprint(&wire.Digest{})

// footprintOf returns what a pinned entry counts against the memory budget: as much as it did in its owner's copy.
func footprintOf(e *wire.Entry) int { return EntryFootprint + e.Size() }

// pinSet holds pins by key. The zero value is empty.
type pinSet struct {
	packed    map[string]packedPin
	disputes  map[string]dispute
	last      *pinGroup // of the pin that was put last
	footprint int       // in bytes
}

// packedPin holds the fields that differ among the pins of one change.
type packedPin struct {
	entry      *wire.Entry
	generation wire.Generation
	version    wire.Version
	*pinGroup
}

// pinGroup holds the fields that the pins of one change share. It is immutable.
type pinGroup struct {
	owner, signer    wire.ID
	trimmed          wire.Generation
	since            time.Time
	kind             pinKind
	unnamed, deleted bool
}

func (s *pinSet) len() int { return len(s.packed) }

// lookup returns the pin of key, or the zero pin.
func (s *pinSet) lookup(key string) (p pin, pinned bool) {
	packed, pinned := s.packed[key]
	if !pinned {
		return pin{}, false
	}
	return s.unpack(packed), true
}

// get is like lookup, but returns only the pin.
func (s *pinSet) get(key string) pin {
	p, _ := s.lookup(key)
	return p
}

func (s *pinSet) unpack(p packedPin) pin {
	record := gossipstate.Record{Owner: p.owner, Entry: p.entry}
	source := origin.Source{Owner: p.signer, Generation: p.generation, Version: p.version, Trimmed: p.trimmed}
	return pin{
		sourced: sourced{record, source}, kind: p.kind, since: p.since,
		unnamed: p.unnamed, deleted: p.deleted, dispute: s.disputes[p.entry.Key],
	}
}

// put adds p, in place of any other pin of its key.
func (s *pinSet) put(p pin) {
	s.remove(p.Entry.Key)
	group := pinGroup{
		owner: p.Owner, signer: p.source.Owner, trimmed: p.source.Trimmed,
		since: p.since, kind: p.kind, unnamed: p.unnamed, deleted: p.deleted,
	}
	if s.last == nil || *s.last != group {
		s.last = new(group)
	}
	put(&s.packed, p.Entry.Key, packedPin{p.Entry, p.source.Generation, p.source.Version, s.last})
	if p.hasDispute() {
		put(&s.disputes, p.Entry.Key, p.dispute)
	}
	s.footprint += footprintOf(p.Entry)
}

func (s *pinSet) remove(key string) {
	p, pinned := s.packed[key]
	if !pinned {
		return
	}
	s.footprint -= footprintOf(p.entry)
	delete(s.packed, key)
	delete(s.disputes, key)
	if len(s.packed) == 0 {
		*s = pinSet{} // release the maps, which never shrink
	}
}

// all yields the pins in no order. The caller must not change s meanwhile.
func (s *pinSet) all() iter.Seq[pin] {
	return func(yield func(pin) bool) {
		for _, p := range s.packed {
			if !yield(s.unpack(p)) {
				return
			}
		}
	}
}

// sorted yields the pins in the order of their keys. The caller may change or remove them meanwhile.
func (s *pinSet) sorted() iter.Seq[pin] {
	return func(yield func(pin) bool) {
		keys := slices.AppendSeq(make([]string, 0, s.len()), maps.Keys(s.packed))
		slices.Sort(keys)
		for _, key := range keys {
			if p, pinned := s.lookup(key); pinned && !yield(p) {
				return
			}
		}
	}
}

// where returns the pins that satisfy ok, sorted by key.
func (s *pinSet) where(ok func(pin) bool) []pin {
	var keys []string
	for p := range s.all() {
		if ok(p) {
			keys = append(keys, p.Entry.Key)
		}
	}
	slices.Sort(keys)
	found := make([]pin, len(keys))
	for i, key := range keys {
		found[i] = s.get(key)
	}
	return found
}
