package sha256d

import (
	"encoding/binary"
	"math/bits"

	"github.com/p2pnode/p2pnode/nonce"
)

// plan holds what the assembly needs of a header and a target: the part of the work that is the same for all nonces.
//
// The nonce is word 3 of the header's second block. Call that word n. It first enters the state in round 3, which adds it to A and E,
// and the message schedule in words 18 and 19, which contain σ0(n) and n as terms. The plan therefore holds these values for n = 0, and
// the assembly adds the terms and starts at round 4.
type plan struct {
	mid   [8]uint32 // the state after the header's first block
	start [8]uint32 // the state after round 3 of the second block
	words [4]uint32 // words 16 to 19 of the message schedule
	top   uint32    // the most significant 32 bits of the target
}

// newPlan takes the midstate as eight big-endian words. The names are those of FIPS 180-4, section 6.2.2.
func newPlan(midstate []byte, header Header, target nonce.Target) plan {
	p := plan{top: binary.BigEndian.Uint32(target[:])}
	for i := range p.mid {
		p.mid[i] = binary.BigEndian.Uint32(midstate[4*i:])
	}
	w := [20]uint32{4: 1 << 31, 15: 8 * fullSize}
	for i := range 3 {
		w[i] = binary.BigEndian.Uint32(header[64+4*i:])
	}
	for i := 16; i < len(w); i++ {
		x, y := w[i-15], w[i-2]
		w[i] = w[i-16] + (rotr(x, 7) ^ rotr(x, 18) ^ x>>3) + w[i-7] + (rotr(y, 17) ^ rotr(y, 19) ^ y>>10)
	}
	p.words = [4]uint32(w[16:])

	s := p.mid
	for i, k := range [4]uint32{0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5} {
		a, b, c, d, e, f, g, h := s[0], s[1], s[2], s[3], s[4], s[5], s[6], s[7]
		t1 := h + (rotr(e, 6) ^ rotr(e, 11) ^ rotr(e, 25)) + (e&f ^ ^e&g) + k + w[i]
		t2 := (rotr(a, 2) ^ rotr(a, 13) ^ rotr(a, 22)) + (a&b ^ a&c ^ b&c)
		s = [8]uint32{t1 + t2, a, b, c, d + t1, e, f, g}
	}
	p.start = s
	return p
}

func rotr(x uint32, n int) uint32 { return bits.RotateLeft32(x, -n) }
