package reconcile

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Items is the set of items of one topic. It maintains a sketch of the set for every link. Create one with NewItems. Neither Items nor
// its sketches are safe for concurrent use. The caller must limit its size: an item takes about 170 bytes, plus 16 per link.
type Items struct {
	items   []wire.Item        // by number
	numbers map[wire.ID]uint32 // index in items; the last item fills the place of a removed one, so there are no gaps
	links   []*Sketch
	rng     *rand.Rand
}

// NewItems returns an empty set. rng affects only the memory layout.
func NewItems(rng *rand.Rand) *Items {
	return &Items{numbers: map[wire.ID]uint32{}, rng: rng}
}

// Len returns the number of items.
func (s *Items) Len() int { return len(s.items) }

// Put adds item, replacing any item of the same owner. For each link it costs one hash and at most two passes over a few cells.
// A sketch defers that work for a replaced item until it is read, and so does it once for all changes of a busy owner.
func (s *Items) Put(item wire.Item) {
	number, held := s.numbers[item.Owner]
	switch {
	case !held:
		number = uint32(len(s.items))
		s.numbers[item.Owner] = number
		s.items = append(s.items, item)
	case s.items[number] == item:
		return
	default:
		s.items[number] = item
	}
	for _, link := range s.links {
		if held {
			link.outdate(number)
		} else {
			link.add(number)
		}
	}
}

// Delete removes the item of owner, if there is one.
func (s *Items) Delete(owner wire.ID) {
	number, held := s.numbers[owner]
	if !held {
		return
	}
	for _, link := range s.links {
		link.refresh()
		link.remove(number)
		link.renumberLast(number)
	}
	last := len(s.items) - 1
	s.items[number] = s.items[last]
	s.numbers[s.items[number].Owner] = number
	s.items = s.items[:last]
	delete(s.numbers, owner)
}

// sorted returns the items with the given numbers, sorted by owner and without duplicates. It reorders numbers, which
// are cheaper to move than items.
func (s *Items) sorted(numbers []uint32) []wire.Item {
	slices.SortFunc(numbers, func(a, b uint32) int { return bytes.Compare(s.items[a].Owner[:], s.items[b].Owner[:]) })
	items := make([]wire.Item, 0, len(numbers))
	for _, number := range slices.Compact(numbers) {
		items = append(items, s.items[number])
	}
	return items
}

// Shrink releases the memory of deleted items, in time proportional to the remaining ones.
func (s *Items) Shrink() {
	s.items, s.numbers = slices.Clone(s.items), maps.Collect(maps.All(s.numbers))
	for _, link := range s.links {
		link.shrink()
	}
}

// Link creates the sketch for a link, in time proportional to the number of items. The sketch keeps its first prefix cells up to date,
// where prefix is limited to MinPrefix..MaxPrefix.
func (s *Items) Link(key Key, prefix int) *Sketch {
	k := &Sketch{
		items:  s,
		key:    key,
		cells:  make([]Cell, min(max(prefix, MinPrefix), MaxPrefix)),
		hashes: make([]uint64, 0, len(s.items)),
		table:  table{seed: s.rng.Uint64()},
	}
	for number := range s.items {
		k.add(uint32(number))
	}
	s.links = append(s.links, k)
	return k
}

// Unlink stops maintaining a sketch, which must not be used afterwards.
func (s *Items) Unlink(k *Sketch) {
	s.links = slices.DeleteFunc(s.links, func(link *Sketch) bool { return link == k })
}
