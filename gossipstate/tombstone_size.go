// This file counts each owner's tombstones as they change, because nodes need those numbers too often for a scan.

package gossipstate

import "github.com/p2pnode/p2pnode/gossipstate/wire"

// TombstoneSize returns the number and bytes of owner's tombstones, and of those among them that hide a value: another
// owner has a live entry under their key, whose clock is not higher, and the write rules permit both entries. It takes
// constant time.
func (s *State) TombstoneSize(owner ID) (all, hiding wire.Limits) {
	if c := s.owners[owner]; c != nil {
		all = wire.Limits{Entries: c.tree.tombstones, Bytes: c.tree.tombstoneBytes}
	}
	return all, s.merged.hiding[owner]
}

// countHiding adds the tombstones that hide a value under the key of like to m.hiding, or with -1 takes them out.
// first is the first leaf of that key's bucket.
func (m *merged) countHiding(first, like *leaf, by int) {
	var lowest *leaf // of the values
	for l := first; l != nil; l = l.next {
		if !l.sameKey(like) || l.entry.Tombstone {
			continue
		}
		if lowest == nil || l.entry.Clock < lowest.entry.Clock {
			lowest = l
		}
	}
	if lowest == nil {
		return
	}
	for l := first; l != nil; l = l.next {
		if l.sameKey(like) && l.entry.Tombstone && l.entry.Clock >= lowest.entry.Clock {
			m.addHiding(l, by)
		}
	}
}

func (m *merged) addHiding(tombstone *leaf, by int) {
	size := m.hiding[*tombstone.owner]
	size.Entries += by
	size.Bytes += by * tombstone.entry.Size()
	if size.Entries == 0 {
		delete(m.hiding, *tombstone.owner)
	} else {
		m.hiding[*tombstone.owner] = size
	}
}
