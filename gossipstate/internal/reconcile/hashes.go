package reconcile

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// MaxHashes is the maximum number of hashes in a list. They take 112 KiB, which fits in a frame.
const MaxHashes = wire.MaxOwners

const hashBytes = wire.HashBytes

// appendHash appends the bytes of hash, big-endian.
func appendHash(b []byte, hash uint64) []byte {
	return binary.BigEndian.AppendUint64(b, hash<<8)[:len(b)+hashBytes]
}

// hashOf decodes the hash at the start of b.
func hashOf(b []byte) uint64 {
	return uint64(binary.BigEndian.Uint32(b))<<24 | uint64(binary.BigEndian.Uint32(b[3:]))&(1<<24-1)
}

// EncodeHashes encodes a list of item hashes: either a whole set, or the items being requested.
func EncodeHashes(hashes []uint64) []byte {
	b := make([]byte, 0, hashBytes*len(hashes))
	for _, hash := range hashes {
		b = appendHash(b, hash)
	}
	return b
}

// DecodeHashes decodes a list of at most MaxHashes hashes, which must be sorted and have no duplicates. Errors wrap wire.ErrMalformed or
// wire.ErrTooLarge.
func DecodeHashes(b []byte) ([]uint64, error) {
	switch n := len(b) / hashBytes; {
	case n > MaxHashes:
		return nil, fmt.Errorf("%w: %d hashes, the limit is %d", wire.ErrTooLarge, n, MaxHashes)
	case len(b)%hashBytes != 0:
		return nil, fmt.Errorf("%w: hashes in %d bytes", wire.ErrMalformed, len(b))
	}
	hashes := make([]uint64, len(b)/hashBytes)
	for i := range hashes {
		hashes[i] = hashOf(b[i*hashBytes:])
		if i > 0 && hashes[i-1] >= hashes[i] {
			return nil, fmt.Errorf("%w: hashes out of order", wire.ErrMalformed)
		}
	}
	return hashes, nil
}

// Hashes returns the hashes of the set, sorted and without duplicates.
func (k *Sketch) Hashes() []uint64 {
	k.refresh()
	hashes := slices.Clone(k.hashes)
	slices.Sort(hashes)
	return slices.Compact(hashes)
}

// Diff returns the sorted hashes that are only in this set and only in theirs, which must be sorted.
func (k *Sketch) Diff(theirs []uint64) (onlyOurs, onlyTheirs []uint64) {
	ours := k.Hashes()
	for len(ours) > 0 && len(theirs) > 0 {
		switch {
		case ours[0] < theirs[0]:
			onlyOurs, ours = append(onlyOurs, ours[0]), ours[1:]
		case ours[0] > theirs[0]:
			onlyTheirs, theirs = append(onlyTheirs, theirs[0]), theirs[1:]
		default:
			ours, theirs = ours[1:], theirs[1:]
		}
	}
	return append(onlyOurs, ours...), append(onlyTheirs, theirs...)
}
