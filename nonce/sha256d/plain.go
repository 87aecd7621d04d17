package sha256d

import (
	"crypto/sha256"
	"encoding"
	"encoding/binary"
	"hash"

	"github.com/p2pnode/p2pnode/nonce"
)

// Where the eight words are in a SHA-256 state as the standard library writes it: after a 4-byte magic, big-endian.
const (
	wordsAt  = 4
	wordsEnd = wordsAt + sha256.Size
)

// scanPlain is Scan without this package's assembly. r must lie within 32 bits.
func (k *Kernel) scanPlain(r nonce.Range) (hit nonce.Result, ok bool) {
	e := newEngine()
	e.load(k)
	for n := r.Start; n < r.End; n++ {
		h := e.try(uint32(n))
		// The most significant four bytes of the hash rule out nearly all misses.
		if binary.LittleEndian.Uint32(h[28:]) > k.plan.top || !h.Meets(k.target) {
			continue
		}
		return nonce.Result{Nonce: n, Hash: h}, true
	}
	return nonce.Result{}, false
}

// pad ends a message of size bytes whose last n are at the start of block.
func pad(block *[64]byte, n int, size uint64) {
	block[n] = 0x80
	binary.BigEndian.PutUint64(block[56:], 8*size)
}

// engine hashes one nonce after the other without allocating. It belongs to one goroutine.
//
// The standard library's assembly does a block, but offers neither its state nor an unpadded sum; writing and reading
// the state through encoding is the way around, measured 1.4 times as fast as Sum on a copy.
type engine struct {
	h      hash.Hash
	put    encoding.BinaryUnmarshaler
	get    encoding.BinaryAppender
	mid    []byte
	second [64]byte
	last   [64]byte // the one block of the second hash: the first hash, padded
	buf    []byte
}

func newEngine() *engine {
	h := sha256.New()
	e := &engine{h: h, put: h.(encoding.BinaryUnmarshaler), get: h.(encoding.BinaryAppender), buf: make([]byte, 0, 128)}
	pad(&e.last, sha256.Size, sha256.Size)
	return e
}

func (e *engine) load(k *Kernel) { e.mid, e.second = k.mid, k.second }

// try gives the double hash of the loaded header with nonce n.
func (e *engine) try(n uint32) (h nonce.Hash) {
	binary.LittleEndian.PutUint32(e.second[headerSize-64:], n)
	if err := e.put.UnmarshalBinary(e.mid); err != nil {
		panic("sha256d: " + err.Error()) // unreachable: crypto/sha256 marshalled this state itself
	}
	e.h.Write(e.second[:])
	copy(e.last[:], e.read()[wordsAt:wordsEnd])
	e.h.Reset()
	e.h.Write(e.last[:])
	copy(h[:], e.read()[wordsAt:wordsEnd])
	return h
}

// read gives the state; the next read overwrites it.
func (e *engine) read() []byte {
	b, err := e.get.AppendBinary(e.buf)
	if err != nil {
		panic("sha256d: " + err.Error()) // a SHA-256 state always encodes
	}
	return b
}

// state is a copy of the state.
func (e *engine) state() []byte { return append([]byte(nil), e.read()...) }
