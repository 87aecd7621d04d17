package wire

import (
	"crypto/sha256"
	"encoding/binary"
)

// Hasher computes KeyHash, LeafHash and NodeHash for many inputs in a row. Each round of SHA-256 depends on the previous one, so a
// processor with SHA instructions can hash two messages in little more than the time of one. A Hasher therefore pairs up short messages.
// On other processors, and with the build tag purego, it uses crypto/sha256. The zero Hasher is ready to use. It is not safe for
// concurrent use.
type Hasher struct {
	lanes   [2][laneSize]byte // the waiting message, and the one that is hashed together with it
	waiting *[32]byte         // destination of the first lane's hash; nil if no message is waiting
	blocks  int               // number of blocks in the waiting message
	entry   EntryHash         // the result of Entry; a local variable would escape to the heap
}

const (
	laneSize   = 3 * sha256.BlockSize  // fits a leaf with a content type of up to 81 bytes
	minPadding = 1 + 8                 // bytes: a 1 bit, and the length of the message
	maxShort   = laneSize - minPadding // bytes of a message that fits a lane
)

// Entry returns the KeyHash and LeafHash of e.
func (h *Hasher) Entry(e *Entry) EntryHash {
	h.key(&h.entry, e)
	h.value(&h.entry, e)
	h.Flush()
	h.leaf(&h.entry, e)
	h.Flush()
	return h.entry
}

// Entries returns the result of Entry for each entry, in order.
func (h *Hasher) Entries(entries []Entry) []EntryHash {
	hashes := make([]EntryHash, len(entries))
	for _, step := range [...]func(*EntryHash, *Entry){h.key, h.value, h.leaf} { // inputs of one kind tend to have equal block counts
		for i := range entries {
			step(&hashes[i], &entries[i])
		}
		h.Flush()
	}
	return hashes
}

func (h *Hasher) key(dst *EntryHash, e *Entry) { h.sum(&dst.Key, append(h.lane(), e.Key...)) }

// value stores the hash of e's value in dst.Leaf, where leaf uses it as input and overwrites it.
func (h *Hasher) value(dst *EntryHash, e *Entry) {
	value := e.Value
	if len(value) <= maxShort {
		value = append(h.lane(), value...)
	}
	h.sum(&dst.Leaf, value)
}

func (h *Hasher) leaf(dst *EntryHash, e *Entry) {
	h.sum(&dst.Leaf, appendLeaf(h.lane(), &dst.Key, e, &dst.Leaf))
}

// Node sets dst to the NodeHash of left and right, no later than the next Flush. left and right may be the dst of earlier calls.
func (h *Hasher) Node(dst, left, right *[32]byte) {
	if h.waiting == left || h.waiting == right {
		h.Flush()
	}
	node := h.lane()[:1+2*sha256.Size]
	node[0], *(*[32]byte)(node[1:]), *(*[32]byte)(node[1+sha256.Size:]) = nodePrefix, *left, *right
	h.sum(dst, node)
}

// Flush computes the hash that is still waiting to be paired, if any.
func (h *Hasher) Flush() {
	if h.waiting != nil {
		sumOne(h.waiting, &h.lanes[0], h.blocks)
		h.waiting = nil
	}
}

// lane returns the buffer for the next message. It is empty, and zero up to its capacity.
func (h *Hasher) lane() []byte {
	lane := &h.lanes[0]
	if h.waiting != nil {
		lane = &h.lanes[1]
	}
	*lane = [laneSize]byte{}
	return lane[:0]
}

// sum sets dst to the SHA-256 of message, possibly only in a later call. A short message must have been appended to
// h.lane().
func (h *Hasher) sum(dst *[32]byte, message []byte) {
	if !hasSHA || len(message) > maxShort {
		*dst = sha256.Sum256(message)
		return
	}
	switch blocks := pad(message); {
	case h.waiting == nil:
		h.waiting, h.blocks = dst, blocks
	case h.blocks == blocks:
		sumTwo(h.waiting, dst, &h.lanes, blocks)
		h.waiting = nil
	default:
		h.Flush()
		sumOne(dst, &h.lanes[1], blocks)
	}
}

// Sum is equivalent to sha256.Sum256, for a hash that cannot be paired with another, as in a hash chain. With SHA instructions it is a
// third faster for one block, because it avoids stream buffering. It does not allocate and is safe for concurrent use.
func Sum(message []byte) (sum [32]byte) {
	if !hasSHA || len(message) > maxShort {
		return sha256.Sum256(message)
	}
	var lane [laneSize]byte
	sumOne(&sum, &lane, pad(append(lane[:0], message...)))
	return sum
}

// pad writes the SHA-256 padding into the zeros after message and returns the number of blocks. Source: FIPS 180-4, 5.1.1.
func pad(message []byte) (blocks int) {
	n := len(message)
	blocks = (n + minPadding + sha256.BlockSize - 1) / sha256.BlockSize
	padded := message[:blocks*sha256.BlockSize]
	padded[n] = 0x80
	binary.BigEndian.PutUint64(padded[len(padded)-8:], uint64(n)*8)
	return blocks
}
