package gossipstate

// This file lists entries in the order of their keys.

import (
	"iter"
	"slices"
	"strings"

	"github.com/tidwall/btree"
)

// smallCopy is the number of entries up to which one owner's entries are sorted for each listing. That is cheaper than skipping
// the entries of all other owners in the index. Guess: one page of the HTTP API.
const smallCopy = 1024

// ordered is a B-tree of the leaves of all owners, by key and then owner. It costs about 12 bytes per leaf. It is built by the first
// listing, so a State that is never listed does not pay for it. The zero value is not built.
type ordered struct{ leaves leafTree }

// leafTree hides a btree.BTreeG from the packages that import this one, for the reason given at pinsOf.
type leafTree interface {
	Set(*leaf) (*leaf, bool)
	Load(*leaf) (*leaf, bool)
	Delete(*leaf) (*leaf, bool)
	Ascend(first *leaf, visit func(*leaf) bool)
}

func compareLeaves(a, b *leaf) int {
	if c := strings.Compare(a.entry.Key, b.entry.Key); c != 0 || a.owner == b.owner {
		return c
	}
	return a.owner.Compare(*b.owner)
}

// expect prepares for a change of n leaves among total. It discards the index if building it again is the cheaper way.
func (o *ordered) expect(n, total int) {
	if n > total/2 {
		o.leaves = nil
	}
}

// put adds l, or replaces the leaf of the same key and owner.
func (o *ordered) put(l *leaf) {
	if o.leaves != nil {
		o.leaves.Set(l)
	}
}

// remove takes out l, which may be nil.
func (o *ordered) remove(l *leaf) {
	if o.leaves != nil && l != nil {
		o.leaves.Delete(l)
	}
}

// ascend yields the leaves of all owners under prefix in order, beginning at the key from.
func (s *State) ascend(prefix, from string) iter.Seq[*leaf] {
	return func(yield func(*leaf) bool) {
		if s.order.leaves == nil {
			s.buildOrder()
		}
		first := &leaf{entry: Entry{Key: max(prefix, from)}, owner: new(ID)}
		s.order.leaves.Ascend(first, func(l *leaf) bool { return strings.HasPrefix(l.entry.Key, prefix) && yield(l) })
	}
}

func (s *State) buildOrder() {
	all := make([]*leaf, 0, s.entries)
	for _, c := range s.owners {
		c.tree.eachLeaf(func(l *leaf) { all = append(all, l) })
	}
	slices.SortFunc(all, compareLeaves)
	s.order.leaves = btree.NewBTreeGOptions(func(a, b *leaf) bool { return compareLeaves(a, b) < 0 }, btree.Options{NoLocks: true})
	for _, l := range all {
		s.order.leaves.Load(l)
	}
}

// List returns the entries under prefix, including tombstones, sorted by key and then owner: the winner of each shared key, and every
// owner's entry for owned keys.
func (s *State) List(prefix string) []Record { return slices.Collect(s.Scan(prefix, "")) }

// Scan yields the entries of List whose key is at least from. It takes logarithmic time to begin, and then time in proportion to the
// entries that it passes. The State must not be changed during the iteration.
func (s *State) Scan(prefix, from string) iter.Seq[Record] {
	return s.merged.withPins(s.scanSigned(prefix, from), prefix, from)
}

func (s *State) scanSigned(prefix, from string) iter.Seq[Record] {
	return func(yield func(Record) bool) {
		var best *leaf // of the current shared key
		for l := range s.ascend(prefix, from) {
			if best != nil && best.entry.Key != l.entry.Key {
				if !yield(best.record()) {
					return
				}
				best = nil
			}
			switch in := s.merged.place(s.cfg.Domain.Topic, l); {
			case in == nil && s.merged.allowed.hidesOwned(s.cfg.Domain.Topic, *l.owner, l.entry.Key):
			case in == nil:
				if !yield(l.record()) {
					return
				}
			case in == &s.merged && l.beats(best):
				best = l
			}
		}
		if best != nil {
			yield(best.record())
		}
	}
}

// ListOwned returns owner's entries under prefix, including tombstones, sorted by key.
func (s *State) ListOwned(owner ID, prefix string) []Record {
	if prefix == "" {
		return s.owners[owner].sorted(prefix, "")
	}
	return slices.Collect(s.ScanOwned(owner, prefix, ""))
}

// ScanOwned yields the entries of ListOwned whose key is at least from. The State must not be changed during the iteration.
func (s *State) ScanOwned(owner ID, prefix, from string) iter.Seq[Record] {
	c := s.owners[owner]
	if c == nil || c.tree.entries <= smallCopy {
		return slices.Values(c.sorted(prefix, from))
	}
	return func(yield func(Record) bool) {
		for l := range s.ascend(prefix, from) {
			if *l.owner == owner && !yield(l.record()) {
				return
			}
		}
	}
}

// sorted returns the entries of c under prefix whose key is at least from, without using the index. c may be nil.
func (c *copyOf) sorted(prefix, from string) (all []Record) {
	if c == nil {
		return nil
	}
	c.tree.eachLeaf(func(l *leaf) {
		if strings.HasPrefix(l.entry.Key, prefix) && l.entry.Key >= from {
			all = append(all, l.record())
		}
	})
	sortByKey(all)
	return all
}

func sortByKey(all []Record) {
	slices.SortFunc(all, func(a, b Record) int { return strings.Compare(a.Entry.Key, b.Entry.Key) })
}
