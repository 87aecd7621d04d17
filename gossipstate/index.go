package gossipstate

import (
	"cmp"
	"hash/maphash"
	"iter"
	"math"
	"math/bits"

	"github.com/tidwall/btree"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// merged indexes the leaves of all owners by shared key. It finds the winner by comparing all of them, because a key
// has few writers.
//
// It is a hash table whose buckets are linked lists through the leaves themselves. That costs 16 bytes per leaf, a third of what a map
// of slices takes. It grows by one bucket at a time (linear hashing), so that no write has to move every leaf. The leaves' prefixes are
// mixed with a random seed, so that an attacker cannot choose keys that share a bucket. The seed affects no result, because all output
// is sorted.
type merged struct {
	allowed *Writers // the leaves of owners that may not write their key are in hidden
	hidden  *merged  // nil until there are rules
	expiry  expiry   // not used in hidden
	seed    [2]uint64
	buckets []*leaf
	leaves  int
	hiding  map[ID]wire.Limits // see State.TombstoneSize

	contests  uint64   // see State.Contests
	contested []string // the keys of the latest contests, oldest first

	dropped droppedClocks

	guard Guard // may be nil
	pins  any   // see State.Pin; use pinsOf
}

// pinsOf returns the pins of m. Their type is not in a field or a method of merged, because every package that can reach a generic
// type from an exported one compiles all its methods again. An interface with methods would make the keys of all lookups escape.
func pinsOf(m *merged) *btree.Map[string, Record] { return m.pins.(*btree.Map[string, Record]) }

// minShrink is the smallest number of buckets that is worth freeing: 8 KiB.
const minShrink = 1024

func newMerged() merged {
	random := func() uint64 { return maphash.Bytes(maphash.MakeSeed(), nil) }
	return merged{
		seed: [2]uint64{random(), random()}, buckets: make([]*leaf, 1),
		hiding: map[ID]wire.Limits{}, pins: new(btree.Map[string, Record]),
	}
}

// beats is Record.beats for leaves. Any leaf beats nil.
func (l *leaf) beats(other *leaf) bool { return other == nil || l.record().beats(other.record()) }

func (l *leaf) sameKey(other *leaf) bool {
	return l.prefix == other.prefix && l.entry.Key == other.entry.Key
}

// better returns the leaf that wins. Either may be nil.
func better(a, b *leaf) *leaf {
	if a.beats(b) {
		return a
	}
	return b
}

// bucket returns the index of the bucket for keys with that prefix. It mixes in the seed as wyhash does.
func (m *merged) bucket(prefix uint64) int {
	high, low := bits.Mul64(prefix^m.seed[0], m.seed[1])
	hash := high ^ low
	full := bits.Len(uint(len(m.buckets))) - 1 // buckets from 1<<full on were created by splits in this round
	if i := int(hash & (2<<full - 1)); i < len(m.buckets) {
		return i
	}
	return int(hash & (1<<full - 1))
}

// grow splits one bucket in two.
func (m *merged) grow() {
	from := len(m.buckets) &^ (1 << (bits.Len(uint(len(m.buckets))) - 1))
	l := m.buckets[from]
	m.buckets[from] = nil
	m.buckets = append(m.buckets, nil)
	m.file(l)
}

// reserve grows the table for n more leaves in one step, if that moves fewer leaves than growing for each one.
func (m *merged) reserve(n int) {
	if 2*(m.leaves+n-len(m.buckets)) > m.leaves {
		m.refill(m.leaves + n)
	}
}

// shrink releases memory when three quarters of the buckets are no longer needed.
func (m *merged) shrink() {
	if len(m.buckets) >= minShrink && 4*m.leaves <= len(m.buckets) {
		m.refill(m.leaves)
	}
}

// refill rehashes all leaves into a table sized for n leaves.
func (m *merged) refill(n int) {
	old := m.buckets
	m.buckets = make([]*leaf, max(1, n))
	for _, l := range old {
		m.file(l)
	}
}

// clear empties the buckets, including the hidden ones, and sizes them for the same leaves to be inserted again.
func (m *merged) clear() {
	m.buckets = make([]*leaf, max(1, m.leaves))
	if m.hidden != nil {
		m.hidden.clear()
	}
}

// file inserts each leaf of the list that starts at l into its bucket.
func (m *merged) file(l *leaf) {
	for l != nil {
		next := l.next
		at := &m.buckets[m.bucket(l.prefix)]
		l.next, *at = *at, l
		l = next
	}
}

// swap replaces before by next, a leaf of the same owner and key. before is nil for an insertion, and next for a
// removal. It returns the best of the other owners' leaves under that key, or nil.
func (m *merged) swap(before, next *leaf) (rival *leaf) {
	like := cmp.Or(next, before)
	bucket := &m.buckets[m.bucket(like.prefix)]
	m.countHiding(*bucket, like, -1)
	for at := bucket; *at != nil; {
		l := *at
		if l == before {
			*at, l.next = l.next, nil
			m.leaves--
			continue
		}
		if l.sameKey(like) && l.beats(rival) {
			rival = l
		}
		at = &l.next
	}
	if next != nil {
		next.next, *bucket = *bucket, next
		m.leaves++
	}
	m.countHiding(*bucket, like, 1)
	if m.leaves > len(m.buckets) {
		m.grow()
	}
	return rival
}

// of yields the leaves of all owners under key, in no particular order.
func (m *merged) of(key string) iter.Seq[*leaf] {
	return func(yield func(*leaf) bool) {
		hash := wire.KeyHash(key)
		for l := m.buckets[m.bucket(keyPrefix(&hash))]; l != nil; l = l.next {
			if l.entry.Key == key && !yield(l) {
				return
			}
		}
	}
}

// hasRival reports whether another owner has a leaf under the key of l.
func (m *merged) hasRival(l *leaf) bool {
	for other := m.buckets[m.bucket(l.prefix)]; other != nil; other = other.next {
		if other != l && other.sameKey(l) {
			return true
		}
	}
	return false
}

// winner returns the winning entry under key, or the zero Record if there is none.
func (m *merged) winner(key string) Record {
	var best *leaf
	for l := range m.of(key) {
		if l.beats(best) {
			best = l
		}
	}
	return best.record()
}

// maxHidden is the highest clock of a hidden entry that is taken into account. Without this limit, an owner that may not write a key
// could exhaust its clock.
const maxHidden Clock = math.MaxInt64

// hiddenClock returns the highest clock of the hidden entries under key, or 0. A new write must exceed it, because a
// change of the rules can make those entries visible again.
func (m *merged) hiddenClock(key string) (highest Clock) {
	if m.hidden == nil {
		return 0
	}
	for l := range m.hidden.of(key) {
		if l.entry.Clock <= maxHidden {
			highest = max(highest, l.entry.Clock)
		}
	}
	return highest
}

// writers returns the entries of all owners under key, in no particular order.
func (m *merged) writers(key string) []Record {
	var all []Record
	for l := range m.of(key) {
		all = append(all, l.record())
	}
	return all
}
