package sha256d

import (
	"crypto/sha256"
	"encoding"
	"encoding/binary"
	"hash"
	"math"

	"github.com/p2pnode/p2pnode/nonce"
)

// Where the eight words are in a SHA-256 state as the standard library writes it: after a 4-byte magic, big-endian.
const (
	wordsAt  = 4
	wordsEnd = wordsAt + sha256.Size
)

// rate is the assumed speed of one core, in nonces per second. Measured with BenchmarkScan: 8.8 M on the development machine, 6.7 M on
// an older one.
const rate = 6.7e6

// Kernel tries nonces for one header and target. It is immutable and safe for concurrent use.
type Kernel struct {
	header Header
	target nonce.Target
	mid    []byte   // state after the first 64 bytes, as sha256 writes it
	second [64]byte // the second block of the first hash, padded, with room for the nonce
}

// NewKernel prepares the search for a nonce with which header meets target.
func NewKernel(header Header, target nonce.Target) *Kernel {
	k := &Kernel{header: header, target: target}
	e := newEngine()
	e.h.Write(header[:64])
	k.mid = e.state()
	copy(k.second[:], header[64:])
	pad(&k.second, fullSize-64, fullSize)
	e.load(k)
	if fast, _ := k.Verify(0); e.try(0) != fast {
		panic("sha256d: this version of crypto/sha256 encodes its state in an unexpected format")
	}
	return k
}

// pad ends a message of size bytes whose last n are at the start of block.
func pad(block *[64]byte, n int, size uint64) {
	block[n] = 0x80
	binary.BigEndian.PutUint64(block[56:], 8*size)
}

// Scan tries the nonces of r in order and stops at the first hit. Numbers above 2^32-1 are not valid nonces and are skipped.
func (k *Kernel) Scan(r nonce.Range) (hit nonce.Result, ok bool) {
	e := newEngine()
	e.load(k)
	top := binary.BigEndian.Uint32(k.target[:])
	for n := r.Start; n < min(r.End, nonceEnd); n++ {
		h := e.try(uint32(n))
		// The most significant four bytes of the hash rule out nearly all misses.
		if binary.LittleEndian.Uint32(h[28:]) > top || !h.Meets(k.target) {
			continue
		}
		return nonce.Result{Nonce: n, Hash: h}, true
	}
	return nonce.Result{}, false
}

// Verify returns the hash for nonce n and whether it meets the target. For n above 2^32-1 it returns the zero hash and false.
func (k *Kernel) Verify(n uint64) (h nonce.Hash, ok bool) {
	if n > math.MaxUint32 {
		return nonce.Hash{}, false
	}
	return Verify(k.header, uint32(n), k.target)
}

// Rate returns the assumed number of nonces that one thread tries per second.
func (k *Kernel) Rate() float64 { return rate }

// Verify returns the hash of header with nonce n and whether it meets target. It does not use the midstate optimization.
func Verify(header Header, n uint32, target nonce.Target) (h nonce.Hash, ok bool) {
	var full [fullSize]byte
	copy(full[:], header[:])
	binary.LittleEndian.PutUint32(full[headerSize:], n)
	first := sha256.Sum256(full[:])
	h = sha256.Sum256(first[:])
	return h, h.Meets(target)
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
		panic("sha256d: " + err.Error()) // it is what sha256 wrote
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
