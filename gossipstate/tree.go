package gossipstate

import (
	"math"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// tree is the set of one owner's entries: a path-compressed binary radix tree on SHA-256(key) whose nodes carry their
// Merkle hash. It is persistent: put and remove return a new tree and leave the old one unchanged. A failed update
// therefore needs no rollback, and a reader may keep a tree indefinitely.
//
// Nodes created since the last seal are dirty. Only the newest tree can reach them, so they are changed in place, and
// seal hashes each once however many insertions touched it. A tree must be sealed before it is kept.
//
// An entry costs a leaf of 176 bytes and an inner node of 96, which dominates the memory of topics with many small
// entries.
type tree struct {
	top            child
	entries        int
	tombstones     int
	bytes          int // sum of Entry.Size
	tombstoneBytes int
}

// child is an inner node or a leaf. In an empty tree both fields are nil.
type child struct {
	inner *inner
	leaf  *leaf
}

type inner struct {
	hash        [32]byte
	left, right child   // keys with bit clear, keys with bit set
	newest      Version // largest version below
	oldest      Version // smallest version of a tombstone below, or noTombstone
	soonest     uint64  // earliest expiry of a live entry below, or 0
	common      uint32  // the first 32 bits of one key hash below; all key hashes below agree in the bits before bit
	bit         uint8   // the first bit, counted from the most significant, in which the keys below differ
	dirty       bool    // hash is not up to date
}

const noTombstone Version = math.MaxUint64

// leaf holds one entry. In a sealed tree it is immutable, except for next, which merged maintains.
type leaf struct {
	hash   [32]byte
	prefix uint64 // first 8 bytes of SHA-256(entry.Key), big-endian; the full hash is recomputed on a collision
	next   *leaf  // the next leaf in the same bucket of merged
	entry  Entry
	owner  *ID
}

// content returns the entry of l, or nil if l is nil. The caller must not modify it.
func (l *leaf) content() *Entry {
	if l == nil {
		return nil
	}
	return &l.entry
}

// record returns the entry of l with its owner, or the zero Record if l is nil.
func (l *leaf) record() Record {
	if l == nil {
		return Record{}
	}
	return Record{*l.owner, &l.entry}
}

// nearest returns the leaf at which a search for key ends, or nil in an empty tree.
func (c child) nearest(key *[32]byte) *leaf {
	for c.inner != nil {
		if keyBit(key, c.inner.bit) {
			c = c.inner.right
		} else {
			c = c.inner.left
		}
	}
	return c.leaf
}

func (c child) newest() Version {
	if c.inner != nil {
		return c.inner.newest
	}
	return c.leaf.entry.Version
}

func (c child) oldest() Version {
	switch {
	case c.inner != nil:
		return c.inner.oldest
	case c.leaf.entry.Tombstone:
		return c.leaf.entry.Version
	}
	return noTombstone
}

func (c child) soonest() uint64 {
	switch {
	case c.inner != nil:
		return c.inner.soonest
	case c.leaf == nil, c.leaf.entry.Tombstone:
		return 0
	}
	return c.leaf.entry.Expires
}

// sooner returns the earlier of two expiries, where 0 means never.
func sooner(a, b uint64) uint64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

func (c child) hash() *[32]byte {
	if c.inner != nil {
		return &c.inner.hash
	}
	return &c.leaf.hash
}

// edit returns n if it may be changed in place, and otherwise a dirty copy.
func (n *inner) edit() *inner {
	if n.dirty {
		return n
	}
	c := *n
	c.dirty = true
	return &c
}

// sum brings up to date what n says about the entries below it.
func (n *inner) sum() {
	n.newest = max(n.left.newest(), n.right.newest())
	n.oldest = min(n.left.oldest(), n.right.oldest())
	n.soonest = sooner(n.left.soonest(), n.right.soonest())
}

// find returns the leaf of key, whose hash is hash, or nil.
func (t *tree) find(key string, hash *[32]byte) *leaf {
	if l := t.top.nearest(hash); l != nil && l.entry.Key == key {
		return l
	}
	return nil
}

// get returns the entry under key, or nil. The caller must not modify it.
func (t *tree) get(key string) *Entry { return t.leaf(key).content() }

// leaf returns the leaf of key, or nil.
func (t *tree) leaf(key string) *leaf {
	hash := wire.KeyHash(key)
	return t.find(key, &hash)
}

// remove returns t without key, and the removed entry or nil.
func (t tree) remove(key string) (tree, *Entry) {
	hash := wire.KeyHash(key)
	l := t.find(key, &hash)
	if l == nil {
		return t, nil
	}
	t.top = without(t.top, &hash)
	t.count(l, -1)
	return t, &l.entry
}

// without returns c without the leaf at which a search for key ends.
func without(c child, key *[32]byte) child {
	if c.leaf != nil {
		return child{}
	}
	near, far := c.inner.left, c.inner.right
	right := keyBit(key, c.inner.bit)
	if right {
		near, far = far, near
	}
	rest := without(near, key)
	if rest == (child{}) {
		return far
	}
	n := c.inner.edit()
	if right {
		n.right = rest
	} else {
		n.left = rest
	}
	n.sum()
	return child{inner: n}
}

// count adds l to the totals of t if by is 1, and subtracts it if by is -1. l may be nil.
func (t *tree) count(l *leaf, by int) {
	if l == nil {
		return
	}
	t.entries += by
	t.bytes += by * l.entry.Size()
	if l.entry.Tombstone {
		t.tombstones += by
		t.tombstoneBytes += by * l.entry.Size()
	}
}

// seal updates all dirty hashes and returns the root. Afterwards the nodes of t are immutable.
func (t *tree) seal(h *wire.Hasher) Root {
	if t.entries == 0 {
		return Root{}
	}
	if t.top.dirty() {
		t.top.inner.seal(h)
		h.Flush()
	}
	return Root(*t.top.hash())
}

func (c child) dirty() bool { return c.inner != nil && c.inner.dirty }

func (n *inner) seal(h *wire.Hasher) {
	if n.left.dirty() {
		n.left.inner.seal(h)
	}
	if n.right.dirty() {
		n.right.inner.seal(h)
	}
	h.Node(&n.hash, n.left.hash(), n.right.hash())
	n.dirty = false
}

// each calls f for every entry, in the order of their key hashes, until f returns false.
func (t *tree) each(f func(*Entry) bool) {
	if t.entries > 0 {
		t.top.each(f)
	}
}

func (c child) each(f func(*Entry) bool) bool {
	if c.leaf != nil {
		return f(&c.leaf.entry)
	}
	return c.inner.left.each(f) && c.inner.right.each(f)
}

// eachLeaf calls f for every leaf, in the order of their key hashes.
func (t *tree) eachLeaf(f func(*leaf)) {
	if t.entries > 0 {
		t.top.eachLeaf(f)
	}
}

func (c child) eachLeaf(f func(*leaf)) {
	for c.leaf == nil {
		c.inner.left.eachLeaf(f)
		c = c.inner.right
	}
	f(c.leaf)
}

// since calls f for every entry with a version above from, in the order of their key hashes. It skips other subtrees.
func (t *tree) since(from Version, f func(*Entry)) {
	if t.entries > 0 {
		t.top.since(from, f)
	}
}

func (c child) since(from Version, f func(*Entry)) {
	switch {
	case c.newest() <= from:
	case c.leaf != nil:
		f(&c.leaf.entry)
	default:
		c.inner.left.since(from, f)
		c.inner.right.since(from, f)
	}
}

// oldestTombstone returns the smallest version of a tombstone. ok is false if there is none.
func (t *tree) oldestTombstone() (v Version, ok bool) {
	if t.tombstones == 0 {
		return 0, false
	}
	return t.top.oldest(), true
}

// tombstonesTo returns the tombstones at or below version, in the order of their key hashes. It skips other subtrees.
func (t *tree) tombstonesTo(version Version) []*Entry {
	if t.tombstones == 0 {
		return nil
	}
	return t.top.tombstonesTo(version, nil)
}

func (c child) tombstonesTo(version Version, found []*Entry) []*Entry {
	switch {
	case c.oldest() > version:
		return found
	case c.leaf != nil:
		return append(found, &c.leaf.entry)
	}
	return c.inner.right.tombstonesTo(version, c.inner.left.tombstonesTo(version, found))
}

// anyTombstoneTo reports whether match holds for a tombstone at or below version. c must not be empty.
func (c child) anyTombstoneTo(version Version, match func(*Entry) bool) bool {
	switch {
	case c.oldest() > version:
		return false
	case c.leaf != nil:
		return match(&c.leaf.entry)
	}
	return c.inner.left.anyTombstoneTo(version, match) || c.inner.right.anyTombstoneTo(version, match)
}

// eachExpiring calls f for every live entry that expires at or before until, in the order of their key hashes. It skips other
// subtrees, and returns their earliest expiry, or 0.
func (c child) eachExpiring(until uint64, f func(*Entry)) (next uint64) {
	switch at := c.soonest(); {
	case at == 0, at > until:
		return at
	case c.leaf != nil:
		f(&c.leaf.entry)
		return 0
	}
	return sooner(c.inner.left.eachExpiring(until, f), c.inner.right.eachExpiring(until, f))
}

// countBetween counts the entries with from < version <= to, and stops at limit. c must not be empty.
func (c child) countBetween(from, to Version, limit int) int {
	switch {
	case limit == 0 || c.newest() <= from || c.leaf != nil && c.newest() > to:
		return 0
	case c.leaf != nil:
		return 1
	}
	n := c.inner.left.countBetween(from, to, limit)
	return n + c.inner.right.countBetween(from, to, limit-n)
}
