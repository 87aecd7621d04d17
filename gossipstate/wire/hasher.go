package wire

import (
	"crypto/sha256"
	"encoding"
	"encoding/binary"
	"hash"
)

// Hasher is KeyHash, LeafHash and NodeHash for many in a row, in three quarters of the time: over messages of one or two blocks,
// as these are, crypto/sha256 takes about as long to copy and to pad as to hash. A Hasher puts them together in a buffer, pads
// them there, and reads the sum from the state of the hash. Make one with NewHasher; the zero Hasher is right, but no faster.
// Not safe for concurrent use.
type Hasher struct {
	sha   hashState // nil: crypto/sha256 pads
	buf   [3 * sha256.BlockSize]byte
	node  [2 * sha256.BlockSize]byte // a node, padded once: only its children change
	state [128]byte                  // 108 are used
}

// hashState is what sha256.New returns.
type hashState interface {
	hash.Hash
	encoding.BinaryAppender
}

const (
	minPadding = 1 + 8                           // bytes: a 1 bit, and the length of the message
	maxPadded  = 3*sha256.BlockSize - minPadding // bytes of a message that is padded in Hasher.buf
	sumAt      = 4                               // byte of the state at which the sum of whole blocks stands
)

// NewHasher makes a Hasher.
func NewHasher() *Hasher {
	h := &Hasher{}
	pad(appendNode(h.node[:0], &[32]byte{}, &[32]byte{}))
	if sumIsInState {
		h.sha = sha256.New().(hashState)
	}
	return h
}

// sumIsInState says whether the sum stands in the state of a hash at sumAt. It always has, but nobody has promised that it will.
var sumIsInState = func() bool {
	sha, ok := sha256.New().(hashState)
	if !ok {
		return false
	}
	var sum [32]byte
	(&Hasher{sha: sha}).sum(&sum, nil)
	return sum == sha256.Sum256(nil)
}()

// Entry sets dst to KeyHash and LeafHash of e.
func (h *Hasher) Entry(dst *EntryHash, e *Entry) {
	h.sum(&dst.Key, append(h.buf[:0], e.Key...))
	value := e.Value
	if len(value) <= maxPadded {
		value = append(h.buf[:0], value...)
	}
	var valueHash [32]byte
	h.sum(&valueHash, value)
	h.sum(&dst.Leaf, appendLeaf(h.buf[:0], &dst.Key, e, &valueHash))
}

// Node sets dst to NodeHash of left and right.
func (h *Hasher) Node(dst, left, right *[32]byte) {
	if h.sha == nil {
		*dst = NodeHash(*left, *right)
		return
	}
	*(*[32]byte)(h.node[1:]), *(*[32]byte)(h.node[1+sha256.Size:]) = *left, *right
	h.compress(dst, h.node[:])
}

// sum sets dst to the SHA-256 of message, which stands at the start of h.buf unless it is too long to be padded there.
func (h *Hasher) sum(dst *[32]byte, message []byte) {
	if len(message) > maxPadded || h.sha == nil {
		*dst = sha256.Sum256(message)
		return
	}
	h.compress(dst, pad(h.buf[:len(message)]))
}

// pad fills message up to whole blocks, within its capacity. Source: FIPS 180-4, 5.1.1.
func pad(message []byte) []byte {
	n := len(message)
	padded := message[:(n+minPadding+sha256.BlockSize-1)&^(sha256.BlockSize-1)]
	clear(padded[n:])
	padded[n] = 0x80
	binary.BigEndian.PutUint64(padded[len(padded)-8:], uint64(n)*8)
	return padded
}

// compress sets dst to the SHA-256 of a message that is padded already.
func (h *Hasher) compress(dst *[32]byte, padded []byte) {
	h.sha.Reset()
	h.sha.Write(padded)
	_, _ = h.sha.AppendBinary(h.state[:0]) // it has no errors
	*dst = [32]byte(h.state[sumAt:])
}
