package wire

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"time"
)

// ID identifies an owner by its Ed25519 public key. Owners are ordered by these bytes. The zero ID means no owner.
type ID [32]byte

// Compare orders IDs by their bytes. The result is negative if id comes before other.
func (id ID) Compare(other ID) int { return bytes.Compare(id[:], other[:]) }

// String returns the first 8 hex digits. That is enough to tell owners apart in a log, but is not a unique identifier.
func (id ID) String() string { return hex.EncodeToString(id[:4]) }

// Generation identifies one run of an owner's process. It is chosen at start-up and is larger than all of the owner's earlier
// generations. A larger generation supersedes every version of a smaller one. 0 means unknown.
type Generation uint64

// Version counts an owner's changes, starting at 1; 0 means unknown. All entries changed by one commit have the same version. The count
// continues across restarts as long as the owner's store survives.
type Version uint64

// Clock is a logical clock that orders the entries of several owners under one shared key: the largest wins. A writer uses the current
// winner's clock plus one. 0 means no entry.
type Clock uint64

// Root is the Merkle root over all entries of one owner, including tombstones. It is all zeros if there are no entries.
type Root [32]byte

// Anchor is the public end of an owner's beat hash chain. The zero Anchor means that the owner sends no beats.
type Anchor [16]byte

// Name returns the short form by which beats refer to the anchor: its first 4 bytes, big-endian.
func (a Anchor) Name() uint32 {
	return uint32(a[0])<<24 | uint32(a[1])<<16 | uint32(a[2])<<8 | uint32(a[3])
}

// Anchors is a concatenation of anchors. It is a string so that Digest stays comparable.
type Anchors string

// At returns the anchor at index i, counted from 0. It panics if i is out of range.
func (a Anchors) At(i int) (anchor Anchor) {
	copy(anchor[:], a[i*len(anchor):(i+1)*len(anchor)])
	return anchor
}

// Lineage is the encoded list of an owner's earlier generations, as specified in PROTOCOL.md. It is a string so that Digest stays
// comparable. This package does not validate it.
type Lineage string

// Status is the status that an owner declares for itself.
type Status uint8

const (
	// Running is the normal status.
	Running Status = iota
	// Leaving means that the owner is shutting down deliberately, so it has left rather than failed.
	Leaving
)

func (s Status) String() string {
	if s == Leaving {
		return "leaving"
	}
	return "running"
}

// Digest is the summary of its whole state on one topic that an owner signs.
type Digest struct {
	Owner      ID
	Generation Generation
	Version    Version
	Floor      Version // tombstones up to this version are dropped, so no delta can start below it
	Root       Root
	Entries    uint32 // live entries and kept tombstones
	Bytes      uint64 // sum of Entry.Size over them
	Status     Status
	Lineage    Lineage // the earlier generations that this state includes; empty if not given
	// Rewritten is the latest version that has replaced an entry by another write without a higher clock, or 1 if none has.
	// It is 0 if the owner does not merge forks. Lowered is the latest that has lowered the clock of a client's key, or 0.
	Rewritten, Lowered Version

	// The owner's beat chain. These fields are set only on the topic "members", and are zero elsewhere.
	BeatAnchor   Anchor        // anchor of the first strand; identifies the chain
	BeatT0       uint64        // Unix ms at which beat 0 was due; advisory, never compared with the local clock
	BeatInterval time.Duration // whole ms, MinBeatInterval..MaxBeatInterval
	BeatLength   uint32        // beats in the chain, at most MaxBeats
	BeatStrands  Anchors       // anchors of the further strands, in order; each strand has up to MaxStrand beats
}

// Compare orders digests of one owner by (generation, version, root). The result is negative if d is older than other.
func (d *Digest) Compare(other *Digest) int {
	return cmp.Or(
		cmp.Compare(d.Generation, other.Generation),
		cmp.Compare(d.Version, other.Version),
		bytes.Compare(d.Root[:], other.Root[:]),
	)
}

// Item returns d as an element of the set that two replicas reconcile.
func (d *Digest) Item() Item {
	return Item{Owner: d.Owner, Generation: d.Generation, Version: d.Version, Root: d.Root}
}

// SignedDigest is a digest exactly as its owner signed it. It is stored and forwarded unchanged and never re-encoded, because protobuf
// has no canonical encoding.
type SignedDigest struct {
	Digest    []byte // protobuf Digest
	Signature []byte // 64 bytes, over Domain.SigningBytes(Digest)
}

// Entry is one key of one owner.
type Entry struct {
	Key         string // 1..MaxKey bytes of UTF-8
	Value       []byte // at most MaxValue bytes; empty in a tombstone
	Version     Version
	Clock       Clock
	Tombstone   bool
	ContentType string // together with Ext at most MaxMeta bytes
	Written     uint64 // Unix ms, as claimed by the owner; informational
	Expires     uint64 // Unix ms, or 0 for never; the owner's node writes the tombstone
	Ext         []byte // extension fields; signed and forwarded, but not interpreted by this package
}

// Size returns the size of e as counted in Digest.Bytes and in all limits: the total length of its key, value, content type and ext.
func (e *Entry) Size() int {
	return len(e.Key) + len(e.Value) + len(e.ContentType) + len(e.Ext)
}

// Compare orders entries by (version, key), which is their order in an Update.
func (e *Entry) Compare(other *Entry) int {
	return cmp.Or(cmp.Compare(e.Version, other.Version), cmp.Compare(e.Key, other.Key))
}

// Update is the only message that carries state, whether as a rumor, a delta or a snapshot. It holds the entries e of one owner with
// Previous < e.Version <= the digest's version, in (version, key) order. If Previous is 0, it is a snapshot. If Previous equals the
// digest's version, it has no entries, and announces either a new beat chain or a change that is too large for a rumor.
type Update struct {
	Signed   SignedDigest
	Digest   Digest // decoded Signed.Digest; set by UnmarshalUpdate, ignored by MarshalUpdate
	Previous Version
	Entries  []Entry
	More     bool // further parts follow; only the last part is checked against the root
}

// Beat is a heartbeat, or proof of life: the Index-th preimage in the hash chain whose anchor has the name Anchor.
type Beat struct {
	Anchor   uint32 // Anchor.Name()
	Index    uint32 // 1..BeatLength
	Preimage [16]byte
}

// Limits that all nodes share. A message that exceeds one is rejected before memory is allocated for it.
const (
	MaxKey     = 256       // bytes of a key
	MaxValue   = 64 << 10  // bytes of a value
	MaxMeta    = 1 << 10   // bytes of content type and ext together
	MaxEntries = 4096      // entries of one owner on one topic, tombstones included; see also MaxLargeEntries
	MaxBytes   = 1 << 20   // sum of Entry.Size of one owner on one topic
	MaxOwners  = 16384     // owners on one topic
	MaxRumor   = 64 << 10  // bytes of an Update on the gossipsub topic
	MaxFrame   = 256 << 10 // bytes of one frame on a sync or beat stream
	MaxDigest  = 512       // bytes of an encoded Digest
	MaxName    = 32        // bytes of a network or topic name, of [a-z0-9-]

	MaxStrand       = 4096           // beats in one strand of a chain, and thus the most hashes needed to verify a beat
	MaxBeats        = 16 * MaxStrand // beats of one chain
	MinBeatInterval = 200 * time.Millisecond
	MaxBeatInterval = 10 * time.Second
)
