// This file holds the Accusation type and the encoding of accusation lists.

package liveness

import (
	"encoding/binary"
	"fmt"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// SuspectsKey is the key in the topic "members" under which each node publishes its accusations.
const SuspectsKey = "liveness/suspects"

// MaxAccusations is the maximum length of one accuser's list, which then takes 4,416 bytes of its state.
const MaxAccusations = 64

// accusationSize is the length of one encoded accusation.
const accusationSize = len(wire.ID{}) + 8 + 8 + 4 + 16 + 1

// Accusation is a node's claim that it has seen no proof of life from a member since Last.
type Accusation struct {
	Owner wire.ID // the accused
	// Last is the newest proof of life that the accuser knew. A newer proof refutes the accusation.
	Last Proof
	// Preimage is the preimage of beat Last.Index, or zero if the index is 0. It prevents an accuser from citing a
	// proof that was never issued and so could never be refuted. It also delivers that beat to every receiver.
	Preimage [16]byte
	// Refused means that the host of the accused is reachable but refuses connections on the member's port.
	Refused bool
	// Early marks an initial accusation. It makes the accused suspect, but counts towards a dead verdict only once the
	// accuser confirms it, by publishing it again without this flag after the member has stayed silent throughout the
	// suspicion. Early and Refused are never both set.
	Early bool
}

const (
	flagRefused = 1
	flagEarly   = 2
)

// MarshalAccusations encodes one accuser's list as the value of SuspectsKey. The entries are concatenated, and each has
// 69 bytes:
//
//	owner (32) | generation (8) | version (8) | beat index (4) | preimage (16) | 0, 1: refused, or 2: early (1)
//
// Numbers are big-endian. An empty list encodes to an empty value. MarshalAccusations panics on a list that
// UnmarshalAccusations would reject, because such a list is a bug in the caller.
func MarshalAccusations(list []Accusation) []byte {
	b := make([]byte, 0, len(list)*accusationSize)
	for i := range list {
		a := &list[i]
		b = append(b, a.Owner[:]...)
		b = binary.BigEndian.AppendUint64(b, uint64(a.Last.Generation))
		b = binary.BigEndian.AppendUint64(b, uint64(a.Last.Version))
		b = binary.BigEndian.AppendUint32(b, a.Last.Index)
		b = append(b, a.Preimage[:]...)
		switch {
		case a.Refused:
			b = append(b, flagRefused)
		case a.Early:
			b = append(b, flagEarly)
		default:
			b = append(b, 0)
		}
	}
	if _, err := UnmarshalAccusations(b); err != nil {
		panic(fmt.Sprintf("liveness: invalid accusation list: %v", err))
	}
	return b
}

// UnmarshalAccusations decodes the value of SuspectsKey and preserves the order of the list. It accepts exactly what
// MarshalAccusations produces: owners are unique, generation and version are not 0, the beat index is at most
// wire.MaxBeats, and beat 0 has no preimage.
//
// The error wraps wire.ErrTooLarge if there are more than MaxAccusations entries, and wire.ErrMalformed otherwise.
func UnmarshalAccusations(b []byte) ([]Accusation, error) {
	if len(b) > MaxAccusations*accusationSize {
		return nil, fmt.Errorf("%w: accusation list has %d bytes, the limit is %d", wire.ErrTooLarge, len(b), MaxAccusations*accusationSize)
	}
	if len(b)%accusationSize != 0 {
		return nil, fmt.Errorf("%w: accusation list has %d bytes: want a multiple of %d", wire.ErrMalformed, len(b), accusationSize)
	}
	list := make([]Accusation, 0, len(b)/accusationSize)
	seen := make(map[wire.ID]bool, cap(list))
	for ; len(b) > 0; b = b[accusationSize:] {
		a, err := unmarshalAccusation(b[:accusationSize])
		if err != nil {
			return nil, err
		}
		if seen[a.Owner] {
			return nil, fmt.Errorf("%w: %v is accused twice", wire.ErrMalformed, a.Owner)
		}
		seen[a.Owner] = true
		list = append(list, a)
	}
	return list, nil
}

func unmarshalAccusation(b []byte) (a Accusation, err error) {
	n := copy(a.Owner[:], b)
	a.Last.Generation = wire.Generation(binary.BigEndian.Uint64(b[n:]))
	a.Last.Version = wire.Version(binary.BigEndian.Uint64(b[n+8:]))
	a.Last.Index = binary.BigEndian.Uint32(b[n+16:])
	n += 20
	n += copy(a.Preimage[:], b[n:])
	a.Refused, a.Early = b[n] == flagRefused, b[n] == flagEarly
	switch {
	case b[n] > flagEarly:
		err = fmt.Errorf("%w: accusation has unknown flag %d", wire.ErrMalformed, b[n])
	case a.Last.Generation == 0 || a.Last.Version == 0:
		err = fmt.Errorf("%w: accusation has generation or version 0", wire.ErrMalformed)
	case a.Last.Index > wire.MaxBeats:
		err = fmt.Errorf("%w: accusation cites beat %d, which is out of range", wire.ErrMalformed, a.Last.Index)
	case a.Last.Index == 0 && a.Preimage != [16]byte{}:
		err = fmt.Errorf("%w: accusation has a preimage for beat 0", wire.ErrMalformed)
	}
	return a, err
}
