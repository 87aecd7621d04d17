package sha256d

import (
	"crypto/sha256"
	"encoding/binary"
	"math"

	"github.com/p2pnode/p2pnode/nonce"
)

// rate is the assumed speed of one core, in nonces per second. It is that of the plain Go path on an older machine (measured with
// BenchmarkScan) and does not depend on this machine's path, because a node also uses it to judge the leases of other workers.
const rate = 6.7e6

// maxCall is the most nonces in one call of the assembly, which the Go scheduler cannot preempt. That keeps a call under 5 ms on any core
// that reaches 1.7 million nonces per second.
const maxCall = 1 << 13

// Kernel tries nonces for one header and target. It is immutable and safe for concurrent use.
type Kernel struct {
	header Header
	target nonce.Target
	mid    []byte   // SHA-256 state after the first 64 bytes, as marshalled by crypto/sha256
	second [64]byte // the second block of the first hash, padded, with room for the nonce
	plan   plan
	filter filter // nil for plain Go
}

// NewKernel prepares the search for a nonce with which header meets target.
func NewKernel(header Header, target nonce.Target) *Kernel { return chosen.kernel(header, target) }

// kernel is NewKernel for a given path.
func (p path) kernel(header Header, target nonce.Target) *Kernel {
	k := &Kernel{header: header, target: target, filter: p.filter}
	e := newEngine()
	e.h.Write(header[:64])
	k.mid = e.state()
	copy(k.second[:], header[64:])
	pad(&k.second, fullSize-64, fullSize)
	e.load(k)
	if fast, _ := k.Verify(0); e.try(0) != fast {
		panic("sha256d: this version of crypto/sha256 encodes its state in an unexpected format")
	}
	k.plan = newPlan(k.mid[wordsAt:wordsEnd], header, target)
	return k
}

// Scan tries the nonces of r in order and stops at the first hit. Numbers above 2^32-1 are not valid nonces and are skipped.
func (k *Kernel) Scan(r nonce.Range) (hit nonce.Result, ok bool) {
	r.End = min(r.End, nonceEnd)
	if k.filter == nil {
		return k.scanPlain(r)
	}
	p := &k.plan
	for n := r.Start; n < r.End; {
		count := uint32(min(r.End-n, maxCall))
		misses := k.filter(&p.mid, &p.start, &p.words, p.top, uint32(n), count)
		if misses >= count {
			n += uint64(count)
			continue
		}
		n += uint64(misses)
		if h, ok := k.Verify(n); ok {
			return nonce.Result{Nonce: n, Hash: h}, true
		}
		n++
	}
	return nonce.Result{}, false
}

// Verify returns the hash for nonce n and whether it meets the target. For n above 2^32-1 it returns the zero hash and false.
func (k *Kernel) Verify(n uint64) (h nonce.Hash, ok bool) {
	if n > math.MaxUint32 {
		return nonce.Hash{}, false
	}
	return verify(k.header, uint32(n), k.target)
}

// Rate returns the assumed number of nonces that one thread tries per second.
func (k *Kernel) Rate() float64 { return rate }

// verify returns the hash of header with nonce n and whether it meets target. It does not use the midstate optimization.
func verify(header Header, n uint32, target nonce.Target) (h nonce.Hash, ok bool) {
	var full [fullSize]byte
	copy(full[:], header[:])
	binary.LittleEndian.PutUint32(full[headerSize:], n)
	first := sha256.Sum256(full[:])
	h = sha256.Sum256(first[:])
	return h, h.Meets(target)
}
