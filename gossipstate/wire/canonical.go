package wire

import (
	"crypto/sha256"
	"encoding/binary"
)

const (
	leafPrefix = 0x00
	nodePrefix = 0x01

	flagTombstone = 1

	canonicalFixed = 4*8 + 1 + sha256.Size + 2 + 2 // bytes of a canonical entry without content type and ext
)

// KeyHash returns the position of a key in the Merkle tree: the SHA-256 hash of its bytes.
func KeyHash(key string) [32]byte { return Sum([]byte(key)) }

// AppendCanonical appends the canonical form of e, as shown in the package comment. That form does not include the key.
func AppendCanonical(b []byte, e *Entry) []byte {
	value := sha256.Sum256(e.Value)
	return appendCanonical(b, e, &value)
}

// appendCanonical is like AppendCanonical, for a caller that already has the SHA-256 hash of the value.
func appendCanonical(b []byte, e *Entry, value *[32]byte) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(e.Version))
	b = binary.BigEndian.AppendUint64(b, uint64(e.Clock))
	b = binary.BigEndian.AppendUint64(b, e.Written)
	b = binary.BigEndian.AppendUint64(b, e.Expires)
	var flags byte
	if e.Tombstone {
		flags |= flagTombstone
	}
	b = append(b, flags)
	b = append(b, value[:]...)
	b = binary.BigEndian.AppendUint16(b, uint16(len(e.ContentType)))
	b = append(b, e.ContentType...)
	b = binary.BigEndian.AppendUint16(b, uint16(len(e.Ext)))
	return append(b, e.Ext...)
}

// LeafHash returns the Merkle leaf hash of e. keyHash must be KeyHash(e.Key).
func LeafHash(keyHash [32]byte, e *Entry) [32]byte {
	var buf [1 + sha256.Size + canonicalFixed + 64]byte
	value := sha256.Sum256(e.Value)
	return sha256.Sum256(appendLeaf(buf[:0], &keyHash, e, &value))
}

// appendLeaf appends the input of a leaf's hash.
func appendLeaf(b []byte, keyHash *[32]byte, e *Entry, value *[32]byte) []byte {
	b = append(b, leafPrefix)
	b = append(b, keyHash[:]...)
	return appendCanonical(b, e, value)
}

// NodeHash returns the hash of a Merkle node with the given children.
func NodeHash(left, right [32]byte) [32]byte {
	var buf [1 + 2*sha256.Size]byte
	return sha256.Sum256(appendNode(buf[:0], &left, &right))
}

// appendNode appends the input of an inner node's hash.
func appendNode(b []byte, left, right *[32]byte) []byte {
	b = append(b, nodePrefix)
	b = append(b, left[:]...)
	return append(b, right[:]...)
}
