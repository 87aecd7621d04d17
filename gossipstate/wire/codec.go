package wire

import (
	"bytes"
	"fmt"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/p2pnode/p2pnode/gossipstate/wire/pb"
)

// MarshalUpdate encodes u. It ignores u.Digest and writes the signed bytes unchanged.
func MarshalUpdate(u *Update) []byte { return marshal(updateToPB(u)) }

// UnmarshalUpdate decodes one update and the digest inside it. It checks sizes and counts; Verify checks the protocol rules and the
// signature. The result shares no memory with b. Errors wrap ErrMalformed or ErrTooLarge.
func UnmarshalUpdate(b []byte) (Update, error) {
	if len(b) > MaxFrame {
		return Update{}, fmt.Errorf("%w: update of %d bytes, the limit is %d", ErrTooLarge, len(b), MaxFrame)
	}
	for _, field := range []protowire.Number{updateSigned, updateEntries} {
		if err := limitMessages(b, MaxEntries, field); err != nil {
			return Update{}, err
		}
	}
	var m pb.Update
	if err := m.UnmarshalVTUnsafe(b); err != nil {
		return Update{}, fmt.Errorf("%w: update: %w", ErrMalformed, err)
	}
	return updateFromPB(&m)
}

// MarshalDigest encodes d. The result is what the owner signs.
func MarshalDigest(d *Digest) []byte {
	m := &pb.Digest{
		Owner: d.Owner[:], Generation: uint64(d.Generation), Version: uint64(d.Version), Floor: uint64(d.Floor),
		Root: d.Root[:], Entries: d.Entries, Bytes: d.Bytes, Status: pb.Status(d.Status),
		BeatT0: d.BeatT0, BeatInterval: uint32(d.BeatInterval / time.Millisecond), BeatLength: d.BeatLength,
		BeatStrands: []byte(d.BeatStrands),
	}
	if d.BeatAnchor != (Anchor{}) {
		m.BeatAnchor = d.BeatAnchor[:]
	}
	b := marshal(m)
	if d.Lineage != "" {
		b = protowire.AppendString(protowire.AppendTag(b, digestLineage, protowire.BytesType), string(d.Lineage))
	}
	return appendVersion(appendVersion(b, digestRewritten, d.Rewritten), digestLowered, d.Lowered)
}

func appendVersion(b []byte, field protowire.Number, v Version) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), uint64(v))
}

// Nodes that do not know these fields of a digest pass it on whatever they hold, so no content may make the digest malformed. The
// generated decoder would refuse another wire type, and is therefore not used for them.
const (
	digestLineage   protowire.Number = 14
	digestRewritten protowire.Number = 16
	digestLowered   protowire.Number = 17
)

// versionIn returns the last varint with that number in a well-formed digest, or 0.
func versionIn(digest []byte, field protowire.Number) (version Version) {
	for len(digest) > 0 {
		number, kind, size := protowire.ConsumeField(digest)
		if number == field && kind == protowire.VarintType {
			_, _, tag := protowire.ConsumeTag(digest)
			value, _ := protowire.ConsumeVarint(digest[tag:])
			version = Version(value)
		}
		digest = digest[size:]
	}
	return version
}

// lineageIn returns the lineage of a well-formed digest.
func lineageIn(digest []byte) (l Lineage) {
	_, _ = count(digest, func(b []byte) error { l = Lineage(b); return nil }, []protowire.Number{digestLineage})
	return l
}

// UnmarshalDigest decodes the digest inside a SignedDigest. Fields that this version does not know are ignored: they stay in
// the signed bytes. Errors wrap ErrMalformed or ErrTooLarge.
func UnmarshalDigest(b []byte) (Digest, error) {
	if len(b) > MaxDigest {
		return Digest{}, fmt.Errorf("%w: digest of %d bytes, the limit is %d", ErrTooLarge, len(b), MaxDigest)
	}
	if err := wellFormed(b); err != nil {
		return Digest{}, fmt.Errorf("%w: digest: %w", ErrMalformed, err)
	}
	var m pb.Digest
	if err := m.UnmarshalVTUnsafe(b); err != nil {
		return Digest{}, fmt.Errorf("%w: digest: %w", ErrMalformed, err)
	}
	d := Digest{
		Generation: Generation(m.Generation), Version: Version(m.Version), Floor: Version(m.Floor),
		Entries: m.Entries, Bytes: m.Bytes, Status: Status(m.Status), BeatT0: m.BeatT0, BeatLength: m.BeatLength,
		BeatInterval: time.Duration(m.BeatInterval) * time.Millisecond, BeatStrands: Anchors(m.BeatStrands),
		Lineage: lineageIn(b), Rewritten: versionIn(b, digestRewritten), Lowered: versionIn(b, digestLowered),
	}
	if m.Status < 0 || m.Status > pb.Status(Leaving) {
		return Digest{}, fmt.Errorf("%w: status %d", ErrMalformed, m.Status)
	}
	if err := fill(d.Owner[:], m.Owner, "owner"); err != nil {
		return Digest{}, err
	}
	if err := fill(d.Root[:], m.Root, "root"); err != nil {
		return Digest{}, err
	}
	if len(m.BeatAnchor) > 0 {
		if err := fill(d.BeatAnchor[:], m.BeatAnchor, "beat anchor"); err != nil {
			return Digest{}, err
		}
	}
	return d, nil
}

// AppendEntry appends e, encoded as it is inside an Update.
func AppendEntry(b []byte, e *Entry) []byte {
	m := entryToPB(e)
	start, size := len(b), m.SizeVT()
	b = append(b, make([]byte, size)...)
	_, _ = m.MarshalToSizedBufferVT(b[start:]) // it fails only in a nested message
	return b
}

// UnmarshalEntry decodes one entry without checking the protocol rules; see Entry.Check. Errors wrap ErrMalformed.
func UnmarshalEntry(b []byte) (Entry, error) {
	var m pb.Entry
	if err := m.UnmarshalVTUnsafe(b); err != nil {
		return Entry{}, fmt.Errorf("%w: entry: %w", ErrMalformed, err)
	}
	return entryFromPB(&m, &arena{}), nil
}

// EncodedSize returns the number of bytes that e takes inside an Update, including its tag and length.
func EncodedSize(e *Entry) int {
	n := sizeBytes(len(e.Key)) + sizeBytes(len(e.Value)) + sizeBytes(len(e.ContentType)) + sizeBytes(len(e.Ext)) +
		sizeVarint(uint64(e.Version)) + sizeVarint(uint64(e.Clock)) + sizeVarint(e.Written) + sizeVarint(e.Expires)
	if e.Tombstone {
		n += sizeVarint(1)
	}
	return protowire.SizeTag(updateEntries) + protowire.SizeBytes(n)
}

// sizeBytes returns the encoded size of a field of n bytes with a one-byte tag (fields 1 to 15). Empty fields are
// omitted.
func sizeBytes(n int) int {
	if n == 0 {
		return 0
	}
	return 1 + protowire.SizeBytes(n)
}

func sizeVarint(v uint64) int {
	if v == 0 {
		return 0
	}
	return 1 + protowire.SizeVarint(v)
}

// The protobuf field numbers of the lists and messages that are checked before decoding.
const (
	updateSigned   protowire.Number = 1 // pb.Update.signed: a single message, but protobuf allows it to be split
	updateEntries  protowire.Number = 3 // pb.Update.entries
	frameHello     protowire.Number = 1 // pb.SyncFrame.hello
	frameItems     protowire.Number = 2 // pb.SyncFrame.items
	frameWants     protowire.Number = 3 // pb.SyncFrame.wants
	frameUpdate    protowire.Number = 4 // pb.SyncFrame.update
	frameDone      protowire.Number = 5 // pb.SyncFrame.done
	frameAsk       protowire.Number = 6 // pb.SyncFrame.ask
	frameCells     protowire.Number = 7 // pb.SyncFrame.cells
	frameHashes    protowire.Number = 8 // pb.SyncFrame.hashes
	frameReview    protowire.Number = 9 // pb.SyncFrame.review
	insideList     protowire.Number = 2 // the list in each of these messages, and in pb.BeatHello
	helloForgotten protowire.Number = 3 // pb.SyncHello.forgotten
	wantStaged     protowire.Number = 4 // pb.SyncWant.staged
	updateBeat     protowire.Number = 4 // pb.SyncUpdate.beat
	beatHello      protowire.Number = 1 // pb.BeatFrame.hello
	beatBeats      protowire.Number = 3 // pb.BeatFrame.beats
	beatProbes     protowire.Number = 6 // pb.BeatFrame.probes
	beatAnswers    protowire.Number = 7 // pb.BeatFrame.answers
)

// limitList returns an error if the field at the end of path occurs more than limit times. It runs before the decoder
// allocates the elements: an empty one takes 2 bytes on the wire and 100 times that in memory.
func limitList(b []byte, limit int, path ...protowire.Number) error {
	return walkList(b, limit, func([]byte) error { return nil }, path...)
}

// limitMessages is limitList for elements that are messages. It also rejects a malformed element.
func limitMessages(b []byte, limit int, path ...protowire.Number) error {
	return walkList(b, limit, wellFormed, path...)
}

func walkList(b []byte, limit int, check func([]byte) error, path ...protowire.Number) error {
	n, err := count(b, check, path)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if n > limit {
		return fmt.Errorf("%w: %d elements, the limit is %d", ErrTooLarge, n, limit)
	}
	return nil
}

// count returns how often the field at the end of path occurs. It leaves an element of the wrong wire type for the
// decoder to reject.
func count(b []byte, check func([]byte) error, path []protowire.Number) (int, error) {
	total := 0
	for len(b) > 0 {
		num, typ, n := protowire.ConsumeTag(b)
		if n < 0 {
			return 0, protowire.ParseError(n)
		}
		m := protowire.ConsumeFieldValue(num, typ, b[n:])
		if m < 0 {
			return 0, protowire.ParseError(m)
		}
		if num == path[0] && typ == protowire.BytesType {
			inner, _ := protowire.ConsumeBytes(b[n:])
			if len(path) > 1 {
				c, err := count(inner, check, path[1:])
				if err != nil {
					return 0, err
				}
				total += c
			} else if err := check(inner); err != nil {
				return 0, err
			} else {
				total++
			}
		}
		b = b[n+m:]
	}
	return total, nil
}

// wellFormed rejects invalid protobuf that the generated decoder would accept: field numbers over 31 bits, which it truncates, integers
// over 64 bits, and a group closed by another group's end tag. All implementations must agree on what is valid, or a stricter one would
// penalize the peer that relayed the message.
func wellFormed(b []byte) error {
	for len(b) > 0 {
		_, _, n := protowire.ConsumeField(b)
		if n < 0 {
			return protowire.ParseError(n)
		}
		b = b[n:]
	}
	return nil
}

// marshal encodes a message that this package has built. An error is a bug, so it panics.
func marshal(m interface{ MarshalVT() ([]byte, error) }) []byte {
	b, err := m.MarshalVT()
	if err != nil {
		panic("wire: encoding our own message: " + err.Error())
	}
	return b
}

// fill copies a field of fixed length.
func fill(dst, src []byte, what string) error {
	if len(src) != len(dst) {
		return fmt.Errorf("%w: %s of %d bytes, not %d", ErrMalformed, what, len(src), len(dst))
	}
	copy(dst, src)
	return nil
}

func updateToPB(u *Update) *pb.Update {
	m := &pb.Update{Signed: signedToPB(u.Signed), Previous: uint64(u.Previous), More: u.More}
	m.Entries = make([]*pb.Entry, len(u.Entries))
	for i := range u.Entries {
		m.Entries[i] = entryToPB(&u.Entries[i])
	}
	return m
}

func updateFromPB(m *pb.Update) (Update, error) {
	if m.Signed == nil {
		return Update{}, fmt.Errorf("%w: update without a digest", ErrMalformed)
	}
	u := Update{Signed: signedFromPB(m.Signed), Previous: Version(m.Previous), More: m.More}
	var err error
	if u.Digest, err = UnmarshalDigest(u.Signed.Digest); err != nil {
		return Update{}, err
	}
	u.Entries = make([]Entry, len(m.Entries))
	var copies arena
	for _, e := range m.Entries {
		copies.expect(len(e.Key), len(e.Value))
	}
	for i, e := range m.Entries {
		u.Entries[i] = entryFromPB(e, &copies)
	}
	return u, nil
}

func signedToPB(s SignedDigest) *pb.SignedDigest {
	return &pb.SignedDigest{Digest: s.Digest, Signature: s.Signature}
}

func signedFromPB(m *pb.SignedDigest) SignedDigest {
	return SignedDigest{Digest: own(m.Digest), Signature: own(m.Signature)}
}

func entryToPB(e *Entry) *pb.Entry {
	m := &pb.Entry{
		Key: []byte(e.Key), Value: e.Value, Version: uint64(e.Version), Clock: uint64(e.Clock), Tombstone: e.Tombstone,
		Written: e.Written, Expires: e.Expires, Ext: e.Ext,
	}
	if e.ContentType != "" {
		m.ContentType = []byte(e.ContentType)
	}
	return m
}

func entryFromPB(m *pb.Entry, copies *arena) Entry {
	return Entry{
		Key: copies.string(m.Key), Value: copies.own(m.Value), Version: Version(m.Version), Clock: Clock(m.Clock),
		Tombstone: m.Tombstone, ContentType: copies.contentType(m.ContentType), Written: m.Written, Expires: m.Expires, Ext: own(m.Ext),
	}
}

// own returns a copy of b, which aliases the encoded message. It returns nil if b is empty, so that absent and empty
// are equal.
func own(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	return bytes.Clone(b)
}

// EntryBytes returns the sum of EncodedSize over the entries of u.
func (u *Update) EntryBytes() (size int) {
	for i := range u.Entries {
		size += EncodedSize(&u.Entries[i])
	}
	return size
}
