package sha256d

import (
	"encoding/binary"
	"fmt"

	"github.com/p2pnode/p2pnode/nonce"
)

const (
	headerSize = 76 // bytes without the nonce
	fullSize   = 80 // bytes with the nonce
	nonceEnd   = 1 << 32
)

// Header is a block header without its nonce.
type Header [headerSize]byte

// ParseHeader parses a header in hex, ignoring white space. It accepts 76 bytes, or 80 bytes, of which it ignores the nonce in the last
// 4.
func ParseHeader(text string) (Header, error) {
	b, err := nonce.ParsePayload(text)
	if err != nil {
		return Header{}, fmt.Errorf("block header: %w", err)
	}
	return NewHeader(b)
}

// NewHeader returns the header in b, which has 76 bytes, or 80 bytes, of which it ignores the nonce in the last 4.
func NewHeader(b []byte) (Header, error) {
	if len(b) != headerSize && len(b) != fullSize {
		return Header{}, fmt.Errorf("block header has %d bytes, want 76 (without the nonce) or 80", len(b))
	}
	return Header(b[:headerSize]), nil
}

// bits returns the header's target in compact form.
func (h *Header) bits() uint32 { return binary.LittleEndian.Uint32(h[72:]) }

// Target decodes a compact target: mantissa (low 3 bytes) x 256^(exponent (high byte) - 3). As in Bitcoin, a target that is negative,
// zero or above 2^256-1 is an error.
func Target(bits uint32) (nonce.Target, error) {
	exponent, mantissa := int(bits>>24), bits&0x7fffff
	if bits&0x800000 != 0 && mantissa != 0 {
		return nonce.Target{}, fmt.Errorf("bits %08x of the block header encode a negative target", bits)
	}
	var t nonce.Target
	for i := range 3 { // byte i of the mantissa, least significant first
		digit := byte(mantissa >> (8 * i))
		at := exponent - 3 + i // the power of 256 that this byte stands for
		switch {
		case digit == 0 || at < 0:
		case at >= len(t):
			return nonce.Target{}, fmt.Errorf("bits %08x of the block header encode a target above 2^256-1", bits)
		default:
			t[len(t)-1-at] = digit
		}
	}
	if t == (nonce.Target{}) {
		return nonce.Target{}, fmt.Errorf("bits %08x of the block header encode a target of zero: no hash can be a hit", bits)
	}
	return t, nil
}
