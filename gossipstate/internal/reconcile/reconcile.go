// Package reconcile finds the differences between two replicas of a topic. It is pure; package replica carries the messages.
//
// A replica is represented as a set of items: one per owner, with the generation, version and root of its digest. If the sets are equal,
// so are their fingerprints, and nothing else is sent.
//
//	link key  = SHA-256("p2pnode/link/1" | salt of the lower owner | salt of the higher owner)
//	item hash = first 7 bytes, big-endian, of SHA-256(link key | owner | generation | version | root)
//	fingerprint = sum of the item hashes mod 2^64
//
// The key is new for every connection and combines randomness from both sides, because sums under a known key can be forged.
//
// If the fingerprints differ, a [Decoder] finds the hashes that only one side has, using the cells of both sets. The cost depends on the
// size of the difference rather than of the sets, because a [Sketch] updates the first cells on every change. This is the rateless IBLT
// of Yang et al., "Practical Rateless Set Reconciliation", 2024 (arXiv 2402.02668). The sequence of cells is infinite, and a prefix of
// about 1.4 cells per difference is enough to decode.
//
//	cell (12 bytes) = xor of the item hashes, 7 | xor of their checks, 4 | count of items mod 256, 1     big-endian
//
//	random(s): s += 0x9e3779b97f4a7c15; z = s                                       splitmix64, mod 2^64
//	           z = (z ^ z>>30) * 0xbf58476d1ce4e5b9; z = (z ^ z>>27) * 0x94d049bb133111eb; give z ^ z>>31
//	s = item hash
//	check = random(s) >> 32
//	the item is in cell 0; after cell i in cell i + 1 + floor((i + 1.5) * (2^26 / sqrt((random(s)>>12) + 0.5) - 1))
//
// The last line uses IEEE 754 doubles, so every language computes the same cells. A count mod 256 takes one byte for any set, and is
// sufficient: the decoder subtracts cells and tests whether exactly one item remains. 257 items have the same count as one, but fail the
// check.
//
//	initiator                      responder
//	 <- fingerprints differ ->
//	 cells 0..7? ------------------------->
//	 <-------------------------- 8 cells       [Sketch.View], [View.Cells]
//	 decodes, or asks for more ----------->    [Decoder.Add], [Decoder.Next]
//	 <-------------------------- n cells
//	 our items that only we have,
//	 hashes of those only it has --------->    [Sketch.Items], [Decoder.Theirs]
//	                         compares them     [Sketch.Compare]
//
// If the sets differ in more than about 40% of their items, or the cells are inconsistent, the list of all hashes is used instead
// ([Sketch.Hashes], [Sketch.Diff]). If there are few items, the initiator sends all of them at once, and [Compare] determines what each
// side lacks. [Decoder.Next] chooses among these methods.
//
// Range-based reconciliation, as in negentropy, would not be a better fallback. A topic has at most [wire.MaxOwners] items, so the list
// takes one frame of 112 KiB and one round trip. Ranges take several round trips, and when this many items differ almost no range
// matches, so the same list is sent in the end.
package reconcile

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const linkLabel = "p2pnode/link/1"

// Key is the per-link secret with which both sides hash items.
type Key [32]byte

// LinkKey returns the key of the link between two owners. Both sides compute the same key.
func LinkKey(a wire.ID, saltA wire.Salt, b wire.ID, saltB wire.Salt) Key {
	if a.Compare(b) > 0 {
		saltA, saltB = saltB, saltA
	}
	buf := make([]byte, 0, len(linkLabel)+2*len(saltA))
	buf = append(buf, linkLabel...)
	buf = append(buf, saltA[:]...)
	buf = append(buf, saltB[:]...)
	return sha256.Sum256(buf)
}

func (k *Key) hash(item *wire.Item) uint64 {
	var buf [len(Key{}) + len(wire.ID{}) + 8 + 8 + len(wire.Root{})]byte
	b := append(buf[:0], k[:]...)
	b = append(b, item.Owner[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(item.Generation))
	b = binary.BigEndian.AppendUint64(b, uint64(item.Version))
	b = append(b, item.Root[:]...)
	sum := sha256.Sum256(b)
	return hashOf(sum[:])
}
