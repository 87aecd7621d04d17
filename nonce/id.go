package nonce

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/p2pnode/p2pnode/nonce/internal/format"
)

// ID identifies a worker or submitter by its 32-byte owner key. IDs are ordered by their bytes. The zero ID means no node.
type ID [32]byte

// Compare orders IDs by their bytes. The result is negative if id comes before other.
func (id ID) Compare(other ID) int { return bytes.Compare(id[:], other[:]) }

// String returns the first 8 hex digits. That is enough to tell workers apart in a log, but is not a unique identifier.
func (id ID) String() string { return hex.EncodeToString(id[:4]) }

// JobID identifies a job across the network. It is a hash of the submitter and the whole definition.
type JobID [16]byte

// NewJobID returns the ID of the job with the given submitter and encoded definition.
func NewJobID(submitter ID, definition []byte) JobID {
	h := sha256.New()
	h.Write(submitter[:])
	h.Write(definition)
	return JobID(h.Sum(nil)[:len(JobID{})])
}

// ParseJobID parses the format of JobID.String: 32 lowercase hex digits.
func ParseJobID(text string) (JobID, error) {
	var id JobID
	if !format.HexInto(id[:], text) {
		return JobID{}, fmt.Errorf("job %.64q is not 32 lowercase hex digits", text)
	}
	return id, nil
}

// Compare orders job ids by their bytes.
func (id JobID) Compare(other JobID) int { return bytes.Compare(id[:], other[:]) }

// String returns the ID as it appears in keys: 32 lowercase hex digits.
func (id JobID) String() string { return hex.EncodeToString(id[:]) }

// Hash is the hash for one nonce, in the byte order that the hash function returns. As in Bitcoin, it is interpreted as a little-endian
// number.
type Hash [32]byte

// String formats the hash as Bitcoin does: 64 hex digits, most significant first, so that a low hash starts with zeros.
func (h Hash) String() string {
	slices.Reverse(h[:])
	return hex.EncodeToString(h[:])
}

// ParseHash parses the format of Hash.String.
func ParseHash(text string) (Hash, error) {
	var h Hash
	if !format.HexInto(h[:], text) {
		return Hash{}, fmt.Errorf("hash %.80q is not 64 lowercase hex digits", text)
	}
	slices.Reverse(h[:])
	return h, nil
}

// Meets reports whether h is a hit, that is, at or below the target.
func (h Hash) Meets(t Target) bool {
	slices.Reverse(h[:])
	return bytes.Compare(h[:], t[:]) <= 0
}

// Target is the largest hash that counts as a hit, as a big-endian 256-bit number. The zero Target means not set.
type Target [32]byte

// ParseTarget parses 64 hex digits, most significant first. A zero target is an error, because no hash would be a hit.
func ParseTarget(text string) (Target, error) {
	b, err := decodeHex("target", text)
	switch {
	case err != nil:
		return Target{}, err
	case len(b) != len(Target{}):
		return Target{}, fmt.Errorf("target has %d bytes, want 32 (64 hex digits, most significant first)", len(b))
	}
	t := Target(b)
	if t == (Target{}) {
		return Target{}, fmt.Errorf("target is zero: no hash can be a hit")
	}
	return t, nil
}

// String returns the target as 64 hex digits, most significant first.
func (t Target) String() string { return hex.EncodeToString(t[:]) }

// ParsePayload parses upper- or lowercase hex digits, ignoring white space.
func ParsePayload(text string) ([]byte, error) { return decodeHex("payload", text) }

// decodeHex decodes hex text, ignoring white space. An error names the input as what and locates the fault.
func decodeHex(what, text string) ([]byte, error) {
	out := make([]byte, 0, len(text)/2)
	var digits int
	var high byte
	for i := range len(text) {
		c := text[i]
		var v byte
		switch {
		case c == ' ' || c == '\t' || c == '\r' || c == '\n':
			continue
		case '0' <= c && c <= '9':
			v = c - '0'
		case 'a' <= c && c <= 'f':
			v = c - 'a' + 10
		case 'A' <= c && c <= 'F':
			v = c - 'A' + 10
		default:
			return nil, fmt.Errorf("%s: %q at position %d is not a hex digit", what, c, i+1)
		}
		if digits%2 == 1 {
			out = append(out, high<<4|v)
		}
		high, digits = v, digits+1
	}
	if digits%2 == 1 {
		return nil, fmt.Errorf("%s: %d hex digits, an odd number: each byte needs two", what, digits)
	}
	return out, nil
}
