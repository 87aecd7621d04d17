package store

import (
	"bytes"
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	formatVersion = 1
	// formatMarked has the same layout. Releases 0.3 to 0.7 stored it beside a record "marks".
	formatMarked = 2
	// formatOldLog is the format while the file is incomplete without a redo log of release 0.4, which has another name.
	formatOldLog = 3
	// formatLogged is the format while the file is incomplete without its redo log.
	formatLogged = 4

	sealSize    = 4
	topicPrefix = "topic/"
)

var (
	metaBucket    = []byte("meta")
	formatKey     = []byte("format")
	generationKey = []byte("generation")
	logKey        = []byte("log")
	newKey        = []byte("new")

	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// checksum covers a record's bucket and key as well as its payload, so that a misplaced record is detected too.
func checksum(bucket, key, payload []byte) uint32 {
	var lengths [4]byte
	binary.BigEndian.PutUint16(lengths[:], uint16(len(bucket)))
	binary.BigEndian.PutUint16(lengths[2:], uint16(len(key)))
	sum := crc32.Checksum(lengths[:], castagnoli)
	sum = crc32.Update(sum, castagnoli, bucket)
	sum = crc32.Update(sum, castagnoli, key)
	return crc32.Update(sum, castagnoli, payload)
}

// seal appends the checksum to payload.
func seal(bucket, key, payload []byte) []byte {
	return binary.BigEndian.AppendUint32(payload, checksum(bucket, key, payload))
}

// unseal returns the payload of a record. It shares memory with record.
func unseal(bucket, key, record []byte) ([]byte, error) {
	n := len(record) - sealSize
	if n < 0 || binary.BigEndian.Uint32(record[n:]) != checksum(bucket, key, record[:n]) {
		return nil, errChecksum
	}
	return record[:n:n], nil
}

// topicBucket returns the name of a topic's bucket. It includes a checksum, because a damaged name would lose the
// topic.
func topicBucket(topic string) []byte { return seal(nil, nil, []byte(topicPrefix+topic)) }

// checkBucketName returns an error for a top-level bucket that this version does not create.
func checkBucketName(name []byte) error {
	if bytes.Equal(name, metaBucket) {
		return nil
	}
	plain, err := unseal(nil, nil, name)
	if err != nil || !bytes.HasPrefix(plain, []byte(topicPrefix)) && !noteBucket(plain) {
		return damagef("bucket %q does not belong to a state store", name)
	}
	return nil
}

// recordKey returns the database key of owner's entry under key. The key "" gives that of the digest, which sorts
// first.
func recordKey(owner wire.ID, key string) []byte {
	b := make([]byte, 0, len(owner)+len(key))
	return append(append(b, owner[:]...), key...)
}

// splitKey is the inverse of recordKey. A damaged key that is too short to hold an owner is padded with zeros.
func splitKey(k []byte) (owner wire.ID, key string) {
	return owner, string(k[copy(owner[:], k):])
}

// appendCopyHead appends the payload of an owner's digest record.
func appendCopyHead(b []byte, signed wire.SignedDigest, lastLife, known time.Time) []byte {
	b = appendTime(b, lastLife)
	b = binary.BigEndian.AppendUint16(b, uint16(len(signed.Digest)))
	b = append(b, signed.Digest...)
	b = append(b, signed.Signature...)
	if !known.IsZero() {
		b = appendTime(b, known)
	}
	return b
}

// parseCopyHead decodes the payload of an owner's digest record. The result shares no memory with b.
func parseCopyHead(b []byte) (signed wire.SignedDigest, lastLife, known time.Time, err error) {
	const fixed = timeSize + 2
	if len(b) < fixed {
		return signed, lastLife, known, fmt.Errorf("%w: record of %d bytes", wire.ErrMalformed, len(b))
	}
	n := int(binary.BigEndian.Uint16(b[timeSize:]))
	if n > len(b)-fixed {
		return signed, lastLife, known, fmt.Errorf("%w: digest of %d bytes in a record of %d", wire.ErrMalformed, n, len(b))
	}
	lastLife, b = parseTime(b), b[fixed:]
	digest, signature := b[:n], b[n:]
	if len(signature) == ed25519.SignatureSize+timeSize {
		known, signature = parseTime(signature[ed25519.SignatureSize:]), signature[:ed25519.SignatureSize]
	}
	signed.Digest, signed.Signature = bytes.Clone(digest), bytes.Clone(signature)
	return signed, lastLife, known, nil
}

const timeSize = 8

// appendTime appends t in unix ms, 0 for the zero Time.
func appendTime(b []byte, t time.Time) []byte {
	var ms int64
	if !t.IsZero() {
		ms = t.UnixMilli()
	}
	return binary.BigEndian.AppendUint64(b, uint64(ms))
}

func parseTime(b []byte) (t time.Time) {
	if ms := int64(binary.BigEndian.Uint64(b)); ms != 0 {
		t = time.UnixMilli(ms)
	}
	return t
}

func parseEntry(key string, b []byte) (wire.Entry, error) {
	e, err := wire.UnmarshalEntry(b)
	if err == nil && e.Key != key {
		err = fmt.Errorf("%w: entry for key %q", wire.ErrMalformed, e.Key)
	}
	return e, err
}
