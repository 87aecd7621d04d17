package gossipstate

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// keyBits is the number of bits in a key hash. As a bit position it means that two hashes are equal.
const keyBits = 256

func keyBit(key *[32]byte, bit uint8) bool { return key[bit>>3]&(0x80>>(bit&7)) != 0 }

func keyPrefix(key *[32]byte) uint64 { return binary.BigEndian.Uint64(key[:8]) }

// firstDifference returns the first bit in which a and b differ, or keyBits.
func firstDifference(a, b *[32]byte) int {
	for i := 0; i < len(a); i += 8 {
		if x := binary.BigEndian.Uint64(a[i:]) ^ binary.BigEndian.Uint64(b[i:]); x != 0 {
			return i*8 + bits.LeadingZeros64(x)
		}
	}
	return keyBits
}

// swap records one insertion: after is the new leaf, and before is the leaf that it replaced, or nil.
type swap struct{ before, after *leaf }

// put returns t with owner's entry e inserted.
func (t tree) put(owner *ID, e Entry, h *wire.Hasher) (tree, swap) {
	hashes := [1]wire.EntryHash{h.Entry(&e)}
	l := &leaf{hash: hashes[0].Leaf, prefix: keyPrefix(&hashes[0].Key), entry: e, owner: owner}
	swaps, puts := [1]swap{{after: l}}, [1]put{{prefix: l.prefix}}
	t.merge(&maker{hashes: hashes[:], swaps: swaps[:]}, puts[:])
	return t, swaps[0]
}

// putAll returns t with owner's entries inserted. If a key occurs twice, the later entry wins. swaps has one element
// for each entry, which is zero if a later entry replaced it.
func (t tree) putAll(owner *ID, entries []Entry, hashes []wire.EntryHash) (_ tree, swaps []swap) {
	swaps = make([]swap, len(entries))
	m := maker{hashes: hashes, swaps: swaps}
	if t.entries == 0 && len(entries) >= innerSlab {
		m.slabs = &slabs{}
	}
	puts := make([]put, len(entries))
	for i := range entries {
		l := m.slabs.leaf(&entries[i])
		l.hash, l.prefix, l.entry, l.owner = hashes[i].Leaf, keyPrefix(&hashes[i].Key), entries[i], owner
		puts[i] = put{prefix: l.prefix, at: i}
		swaps[i].after = l
	}
	t.merge(&m, m.lastOfEach(m.sort(puts)))
	return t, swaps
}

// merge inserts puts into t. They must be sorted by key hash, without duplicates.
func (t *tree) merge(m *maker, puts []put) {
	switch {
	case len(puts) == 0:
		return
	case t.entries == 0:
		t.top = m.build(puts)
	default:
		t.top = m.merge(t.top, puts)
	}
	for _, sw := range m.swaps {
		t.count(sw.after, 1)
		t.count(sw.before, -1)
	}
}

// put is a leaf to be inserted: its sort key, and the index of its entry in the update.
type put struct {
	prefix uint64 // as in leaf
	at     int
}

// maker creates the nodes for one change of a tree.
type maker struct {
	hashes []wire.EntryHash // one for each entry
	swaps  []swap           // one for each entry; before is set when the leaf is inserted
	slabs  *slabs           // nil unless the tree is new
}

func (m *maker) key(p put) *[32]byte { return &m.hashes[p.at].Key }

// has reports whether bit of the key hash of p is set.
func (m *maker) has(p put, bit uint8) bool {
	if bit < 64 {
		return p.prefix>>(63-bit)&1 != 0
	}
	return keyBit(m.key(p), bit)
}

func (m *maker) compare(a, b put) int {
	if a.prefix != b.prefix {
		return cmp.Compare(a.prefix, b.prefix)
	}
	return bytes.Compare(m.key(a)[:], m.key(b)[:])
}

// sort sorts by key hash, keeping the order of puts of the same key. Hashes are uniform, so one pass over as many buckets as there are
// puts leaves little to sort. Keys chosen to fall into one bucket cost only an ordinary sort.
func (m *maker) sort(puts []put) []put {
	if len(puts) < 2*innerSlab {
		slices.SortStableFunc(puts, m.compare)
		return puts
	}
	width := bits.Len(uint(len(puts)))
	ends := make([]int32, 1<<width+1)
	for i := range puts {
		ends[puts[i].prefix>>(64-width)+1]++
	}
	for i := range 1 << width {
		ends[i+1] += ends[i]
	}
	sorted := make([]put, len(puts))
	for i := range puts {
		end := &ends[puts[i].prefix>>(64-width)]
		sorted[*end] = puts[i]
		*end++
	}
	start := int32(0)
	for _, end := range ends[:1<<width] {
		if end-start > 1 {
			slices.SortStableFunc(sorted[start:end], m.compare)
		}
		start = end
	}
	return sorted
}

// lastOfEach keeps only the last of the sorted puts for each key, and zeroes the swaps of the others.
func (m *maker) lastOfEach(puts []put) []put {
	kept := puts[:0]
	for _, p := range puts {
		if n := len(kept); n > 0 && m.compare(kept[n-1], p) == 0 {
			m.swaps[kept[n-1].at] = swap{}
			kept = kept[:n-1]
		}
		kept = append(kept, p)
	}
	return kept
}

// build returns a new subtree of puts, which must not be empty.
func (m *maker) build(puts []put) child {
	if len(puts) == 1 {
		return child{leaf: m.swaps[puts[0].at].after}
	}
	bit := m.spread(puts)
	k := m.leftOf(puts, uint8(bit))
	return m.join(puts[0], uint8(bit), m.build(puts[:k]), m.build(puts[k:]))
}

// join returns a new node with the children left and right, whose keys first differ at bit. p is in one of them.
func (m *maker) join(p put, bit uint8, left, right child) child {
	n := m.slabs.inner()
	n.left, n.right, n.common, n.bit, n.dirty = left, right, uint32(p.prefix>>32), bit, true
	n.sum()
	return child{inner: n}
}

// spread returns the first bit in which any two of puts differ, or keyBits if there is only one.
func (m *maker) spread(puts []put) int {
	if len(puts) == 1 {
		return keyBits
	}
	first, last := puts[0], puts[len(puts)-1]
	if x := first.prefix ^ last.prefix; x != 0 {
		return bits.LeadingZeros64(x)
	}
	return firstDifference(m.key(first), m.key(last))
}

// leftOf returns how many puts have bit clear. They must all be equal in the earlier bits.
func (m *maker) leftOf(puts []put, bit uint8) int {
	low, high := 0, len(puts)
	for low < high {
		if mid := (low + high) / 2; m.has(puts[mid], bit) {
			high = mid
		} else {
			low = mid + 1
		}
	}
	return low
}

// apart returns the first bit in which p's key hash differs from the common prefix of the keys below c. If p shares
// that prefix, and so belongs below c, the result is a later bit or keyBits.
func (m *maker) apart(p put, c child) int {
	if n := c.inner; n != nil {
		if x := n.common ^ uint32(p.prefix>>32); x != 0 || n.bit <= 32 {
			return bits.LeadingZeros32(x)
		}
	}
	l := c.nearest(m.key(p))
	if x := l.prefix ^ p.prefix; x != 0 {
		return bits.LeadingZeros64(x)
	}
	if l.entry.Key == m.swaps[p.at].after.entry.Key {
		return keyBits
	}
	other := wire.KeyHash(l.entry.Key)
	return firstDifference(&other, m.key(p))
}

// merge returns c with puts inserted.
func (m *maker) merge(c child, puts []put) child {
	if len(puts) == 0 {
		return c
	}
	bit := keyBits
	if c.inner != nil {
		bit = int(c.inner.bit)
	}
	apart := m.apart(puts[0], c)
	at := min(apart, m.spread(puts))
	if at >= bit {
		return m.into(c, puts)
	}
	k := m.leftOf(puts, uint8(at)) // c goes to one side of a new node: the right if the first put branches off to the left
	if at == apart && k > 0 {
		return m.join(puts[0], uint8(at), m.build(puts[:k]), m.merge(c, puts[k:]))
	}
	return m.join(puts[0], uint8(at), m.merge(c, puts[:k]), m.build(puts[k:]))
}

// into is merge for puts that all share c's prefix: each goes into a child of c or, if c is a leaf, replaces it.
func (m *maker) into(c child, puts []put) child {
	if c.leaf != nil {
		sw := &m.swaps[puts[0].at]
		sw.before = c.leaf
		return child{leaf: sw.after}
	}
	n := c.inner.edit()
	k := m.leftOf(puts, n.bit)
	if k > 0 {
		n.left = m.merge(n.left, puts[:k])
	}
	if k < len(puts) {
		n.right = m.merge(n.right, puts[k:])
	}
	n.sum()
	return child{inner: n}
}
