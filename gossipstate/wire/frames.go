package wire

import (
	"encoding/binary"
	"fmt"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/p2pnode/p2pnode/gossipstate/wire/pb"
)

// Limits on the lists in one stream frame. Each is checked before the list is decoded.
const (
	MaxTopics     = 64   // topics in a hello
	MaxFrameItems = 2048 // items or wants in one frame: 2,048 items are 180 KiB
	MaxFrameBeats = 256  // beats in one frame
	// MaxFrameProbes limits the probes, and the answers, in one frame. It equals the most members that a node probes at a time.
	MaxFrameProbes = 64
)

// Sizes of the elements that package reconcile encodes, in bytes.
const (
	HashBytes = 7                 // an item hash
	CellBytes = HashBytes + 4 + 1 // a cell: xor of hashes, xor of checks, count
)

// Salt is one side's random contribution to the key of a link.
type Salt [16]byte

// SyncFrame is one message on a sync stream. Exactly one field is set.
type SyncFrame struct {
	Hello  *SyncHello
	Items  *SyncItems
	Wants  *SyncWants
	Update *SyncUpdate
	Ask    *SyncAsk
	Cells  *SyncCells
	Hashes *SyncHashes
	Review *SyncReview
	Done   bool
	More   bool // with Done: the response is incomplete, and the rest needs a new session
}

// SyncHello is the first message of each side of a sync. The responder's hello carries the fingerprints.
type SyncHello struct {
	Salt      Salt
	Topics    []SyncSummary
	Forgotten *Forgotten // set if the sender once knew the receiver and has forgotten it
	Paced     bool       // the sender acknowledges what it reads, and takes compressed updates
	Time      uint64     // in a member's response to a reader or follower: the network's time in Unix ms; 0 if unknown
}

// Forgotten identifies the receiver's digest on "members" that the sender of a hello held when it forgot the receiver.
type Forgotten struct {
	Generation Generation
	Version    Version
}

// SyncSummary summarizes the sender's state of one topic.
type SyncSummary struct {
	Topic       string
	Owners      uint64 // 0..MaxOwners
	Fingerprint uint64 // keyed by both salts; 0 in the opening hello
	Contact     uint32 // whether the sender is current on the topic, see PROTOCOL.md; 0 in the opening hello
	Marks       uint64 // a checksum of the marks in the sender's report; 0 if it has none, and in the opening hello

	DroppedClock Clock // the keys that the sender creates start above it
	// DroppedOwnedClock applies in addition to the owned keys that it creates.
	DroppedOwnedClock Clock
}

// SyncAsk requests the next Cells cells of the receiver's item set for one topic. If Cells is 0, it requests all item hashes.
type SyncAsk struct {
	Topic string
	Cells uint32
}

// SyncCells is the response to a request for cells; see reconcile.EncodeCells.
type SyncCells struct {
	Cells []byte // a multiple of CellBytes, not empty
}

// SyncHashes is the response to a request for hashes; see reconcile.EncodeHashes.
type SyncHashes struct {
	Hashes []byte // a multiple of HashBytes
}

// SyncReview is one part of a report on a topic: see PROTOCOL.md, section 12. If More is set, another part follows.
type SyncReview struct {
	Topic string
	Part  []byte // not empty
	More  bool
}

// SyncItems lists the sender's items for one topic, sorted by owner. If More is set, another such frame follows.
//
// If Partial is set, the list has only the items that the receiver lacks, and Hashes in the last frame has the hashes of the items that
// the sender lacks; see reconcile.EncodeHashes.
type SyncItems struct {
	Topic   string
	Items   []Item
	More    bool
	Partial bool
	Hashes  []byte // a multiple of HashBytes
}

// Item is one element of the set that two replicas reconcile: an owner's digest without its signature.
type Item struct {
	Owner      ID
	Generation Generation
	Version    Version
	Root       Root
}

// SyncWants requests updates or, if Digests is set, the items of the listed owners.
type SyncWants struct {
	Topic   string
	Wants   []Want
	Digests bool
}

// Want requests the state of Owner that is newer than Generation and Version. Both are 0 if the sender has nothing of Owner.
type Want struct {
	Owner      ID
	Generation Generation
	Version    Version
	Staged     *Cursor // how much of a multi-part update of Owner the sender has; nil if none

	// Beat, on Members, also requests a newer proof of life. A peer that has the same digest sends it with its newest beat, if the index
	// of that beat is at least Beat. 0 requests no beat.
	Beat uint32

	// Root is the ShortRoot of the sender's copy, or 0. Only the owner needs it, to recognize a state that it has lost.
	Root uint64
}

// ShortRoot returns the first 8 bytes of the item's root, as a big-endian number.
func (it Item) ShortRoot() uint64 { return binary.BigEndian.Uint64(it.Root[:]) }

// Cursor is the position reached in a multi-part update. A peer that would send the same update resumes after it.
type Cursor struct {
	Generation Generation // the generation of the parts received so far, at least 1
	Previous   Version    // Update.Previous of those parts
	Floor      Version    // of the first part's digest
	Version    Version    // of the last entry, above Previous
	Key        string     // of the last entry
	Newest     Version    // the highest version among the parts' digests, at least Version
}

// SyncUpdate carries one update, and the age of the sender's latest proof of life of its owner.
type SyncUpdate struct {
	Topic  string
	Update Update
	Age    time.Duration // in whole milliseconds
	Beat   *Beat         // on "members", the owner's newest beat known to the sender; nil if none
}

// MarshalSyncFrame encodes f.
func MarshalSyncFrame(f *SyncFrame) []byte { return marshal(syncFrameToPB(f)) }

func syncFrameToPB(f *SyncFrame) *pb.SyncFrame {
	switch {
	case f.Hello != nil:
		return &pb.SyncFrame{Hello: helloToPB(f.Hello)}
	case f.Items != nil:
		return &pb.SyncFrame{Items: itemsToPB(f.Items)}
	case f.Wants != nil:
		return &pb.SyncFrame{Wants: wantsToPB(f.Wants)}
	case f.Update != nil:
		return &pb.SyncFrame{Update: &pb.SyncUpdate{
			Topic: []byte(f.Update.Topic), Update: updateToPB(&f.Update.Update), Age: uint64(f.Update.Age.Milliseconds()),
			Beat: beatToPB(f.Update.Beat),
		}}
	case f.Ask != nil:
		return &pb.SyncFrame{Ask: &pb.SyncAsk{Topic: []byte(f.Ask.Topic), Cells: f.Ask.Cells}}
	case f.Cells != nil:
		return &pb.SyncFrame{Cells: &pb.SyncCells{Cells: f.Cells.Cells}}
	case f.Hashes != nil:
		return &pb.SyncFrame{Hashes: &pb.SyncHashes{Hashes: f.Hashes.Hashes}}
	case f.Review != nil:
		return &pb.SyncFrame{Review: &pb.SyncReview{Topic: []byte(f.Review.Topic), Part: f.Review.Part, More: f.Review.More}}
	default:
		return &pb.SyncFrame{Done: &pb.SyncDone{More: f.More}}
	}
}

func helloToPB(h *SyncHello) *pb.SyncHello {
	m := &pb.SyncHello{Paced: h.Paced, Time: h.Time, Salt: h.Salt[:]}
	for _, t := range h.Topics {
		m.Topics = append(m.Topics, &pb.SyncSummary{
			Topic: []byte(t.Topic), Owners: t.Owners, Fingerprint: t.Fingerprint, Contact: t.Contact, Marks: t.Marks,
			DroppedClock: uint64(t.DroppedClock), DroppedOwnedClock: uint64(t.DroppedOwnedClock),
		})
	}
	if g := h.Forgotten; g != nil {
		m.Forgotten = &pb.SyncForgotten{Generation: uint64(g.Generation), Version: uint64(g.Version)}
	}
	return m
}

func itemsToPB(l *SyncItems) *pb.SyncItems {
	m := &pb.SyncItems{Topic: []byte(l.Topic), More: l.More, Partial: l.Partial, Hashes: l.Hashes}
	for _, it := range l.Items {
		m.Items = append(m.Items, &pb.SyncItem{
			Owner: it.Owner[:], Generation: uint64(it.Generation), Version: uint64(it.Version), Root: it.Root[:],
		})
	}
	return m
}

func wantsToPB(l *SyncWants) *pb.SyncWants {
	m := &pb.SyncWants{Topic: []byte(l.Topic), Digests: l.Digests}
	for _, w := range l.Wants {
		want := &pb.SyncWant{
			Owner: w.Owner[:], Generation: uint64(w.Generation), Version: uint64(w.Version), Beat: w.Beat, Root: w.Root,
		}
		if c := w.Staged; c != nil {
			want.Staged = &pb.SyncCursor{
				Generation: uint64(c.Generation), Previous: uint64(c.Previous), Floor: uint64(c.Floor), Version: uint64(c.Version),
				Key: []byte(c.Key), Newest: uint64(c.Newest),
			}
		}
		m.Wants = append(m.Wants, want)
	}
	return m
}

// UnmarshalSyncFrame decodes one frame. Updates in it are unverified. Errors wrap ErrMalformed or ErrTooLarge.
func UnmarshalSyncFrame(b []byte) (SyncFrame, error) {
	if err := limitSyncFrame(b); err != nil {
		return SyncFrame{}, err
	}
	var m pb.SyncFrame
	if err := m.UnmarshalVTUnsafe(b); err != nil {
		return SyncFrame{}, fmt.Errorf("%w: sync frame: %w", ErrMalformed, err)
	}
	if n := countSet(m.Hello != nil, m.Items != nil, m.Wants != nil, m.Update != nil,
		m.Ask != nil, m.Cells != nil, m.Hashes != nil, m.Review != nil, m.Done != nil); n != 1 {
		return SyncFrame{}, fmt.Errorf("%w: sync frame with %d bodies", ErrMalformed, n)
	}
	var f SyncFrame
	var err error
	switch {
	case m.Hello != nil:
		f.Hello, err = helloFromPB(m.Hello)
	case m.Items != nil:
		f.Items, err = itemsFromPB(m.Items)
	case m.Wants != nil:
		f.Wants, err = wantsFromPB(m.Wants)
	case m.Update != nil:
		f.Update, err = syncUpdateFromPB(m.Update)
	case m.Ask != nil:
		f.Ask = &SyncAsk{Cells: m.Ask.Cells}
		f.Ask.Topic, err = topicFromPB(m.Ask.Topic)
	case m.Cells != nil:
		f.Cells = &SyncCells{Cells: own(m.Cells.Cells)}
		err = checkRow(f.Cells.Cells, CellBytes, 1)
	case m.Hashes != nil:
		f.Hashes = &SyncHashes{Hashes: own(m.Hashes.Hashes)}
		err = checkRow(f.Hashes.Hashes, HashBytes, 0)
	case m.Review != nil:
		f.Review = &SyncReview{Part: own(m.Review.Part), More: m.Review.More}
		if f.Review.Topic, err = topicFromPB(m.Review.Topic); err == nil {
			err = checkRow(f.Review.Part, 1, 1)
		}
	default:
		f.Done, f.More = true, m.Done.More
	}
	return f, err
}

// syncLists gives the path and the maximum length of each list in a sync frame. It also has the single messages, which
// protobuf allows to be split.
var syncLists = []struct {
	limit int
	path  []protowire.Number
}{
	{MaxTopics, []protowire.Number{frameHello, insideList}},
	{MaxFrame, []protowire.Number{frameHello, helloForgotten}},
	{MaxFrameItems, []protowire.Number{frameItems, insideList}},
	{MaxFrameItems, []protowire.Number{frameWants, insideList}},
	{MaxFrame, []protowire.Number{frameWants, insideList, wantStaged}},
	{MaxEntries, []protowire.Number{frameUpdate, insideList, updateSigned}},
	{MaxEntries, []protowire.Number{frameUpdate, insideList, updateEntries}},
	{MaxFrame, []protowire.Number{frameUpdate, updateBeat}},
	{MaxFrame, []protowire.Number{frameDone}},
	{MaxFrame, []protowire.Number{frameAsk}},
	{MaxFrame, []protowire.Number{frameCells}},
	{MaxFrame, []protowire.Number{frameHashes}},
	{MaxFrame, []protowire.Number{frameReview}},
}

func limitSyncFrame(b []byte) error {
	if len(b) > MaxFrame {
		return fmt.Errorf("%w: frame of %d bytes, the limit is %d", ErrTooLarge, len(b), MaxFrame)
	}
	for _, l := range syncLists {
		if err := limitMessages(b, l.limit, l.path...); err != nil {
			return err
		}
	}
	return nil
}

// checkRow returns an error unless b consists of whole elements of size bytes, and has least or more of them.
func checkRow(b []byte, size, least int) error {
	if len(b)%size != 0 || len(b) < least*size {
		return fmt.Errorf("%w: elements of %d bytes in a field of %d bytes", ErrMalformed, size, len(b))
	}
	return nil
}

func countSet(set ...bool) int {
	n := 0
	for _, s := range set {
		if s {
			n++
		}
	}
	return n
}

func helloFromPB(m *pb.SyncHello) (*SyncHello, error) {
	h := &SyncHello{Paced: m.Paced, Time: m.Time, Topics: make([]SyncSummary, len(m.Topics))}
	if err := fill(h.Salt[:], m.Salt, "salt"); err != nil {
		return nil, err
	}
	for i, t := range m.Topics {
		topic, err := topicFromPB(t.Topic)
		if err != nil {
			return nil, err
		}
		if t.Owners > MaxOwners {
			return nil, fmt.Errorf("%w: %d owners, the limit is %d", ErrTooLarge, t.Owners, MaxOwners)
		}
		h.Topics[i] = SyncSummary{
			Topic: topic, Owners: t.Owners, Fingerprint: t.Fingerprint, Contact: t.Contact, Marks: t.Marks,
			DroppedClock: Clock(t.DroppedClock), DroppedOwnedClock: Clock(t.DroppedOwnedClock),
		}
	}
	if g := m.Forgotten; g != nil {
		h.Forgotten = &Forgotten{Generation: Generation(g.Generation), Version: Version(g.Version)}
		if g.Generation == 0 || g.Version == 0 {
			return nil, fmt.Errorf("%w: forgotten at generation %d and version %d", ErrMalformed, g.Generation, g.Version)
		}
	}
	return h, nil
}

func itemsFromPB(m *pb.SyncItems) (*SyncItems, error) {
	topic, err := topicFromPB(m.Topic)
	if err != nil {
		return nil, err
	}
	s := &SyncItems{Topic: topic, Items: make([]Item, len(m.Items)), More: m.More, Partial: m.Partial, Hashes: own(m.Hashes)}
	if err := checkRow(s.Hashes, HashBytes, 0); err != nil {
		return nil, err
	}
	if len(s.Hashes) > 0 && (m.More || !m.Partial) {
		return nil, fmt.Errorf("%w: hashes before the end of a partial list", ErrMalformed)
	}
	for i, it := range m.Items {
		s.Items[i] = Item{Generation: Generation(it.Generation), Version: Version(it.Version)}
		if err := fill(s.Items[i].Owner[:], it.Owner, "owner"); err != nil {
			return nil, err
		}
		if err := fill(s.Items[i].Root[:], it.Root, "root"); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func wantsFromPB(m *pb.SyncWants) (*SyncWants, error) {
	topic, err := topicFromPB(m.Topic)
	if err != nil {
		return nil, err
	}
	s := &SyncWants{Topic: topic, Wants: make([]Want, len(m.Wants)), Digests: m.Digests}
	for i, w := range m.Wants {
		s.Wants[i] = Want{Generation: Generation(w.Generation), Version: Version(w.Version), Beat: w.Beat, Root: w.Root}
		if err := fill(s.Wants[i].Owner[:], w.Owner, "owner"); err != nil {
			return nil, err
		}
		if w.Staged == nil {
			continue
		}
		if s.Wants[i].Staged, err = cursorFromPB(w.Staged); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func cursorFromPB(m *pb.SyncCursor) (*Cursor, error) {
	c := &Cursor{
		Generation: Generation(m.Generation), Previous: Version(m.Previous), Floor: Version(m.Floor), Version: Version(m.Version),
		Newest: Version(m.Newest),
	}
	switch {
	case len(m.Key) > MaxKey:
		return nil, fmt.Errorf("%w: key of %d bytes, the limit is %d", ErrTooLarge, len(m.Key), MaxKey)
	case len(m.Key) == 0 || !utf8.Valid(m.Key):
		return nil, fmt.Errorf("%w: cursor without a valid key", ErrMalformed)
	case c.Generation == 0 || c.Version <= c.Previous || c.Newest < c.Version:
		return nil, fmt.Errorf("%w: cursor at generation %d and version %d of %d to %d", ErrMalformed, c.Generation, c.Version, c.Previous, c.Newest)
	}
	c.Key = string(m.Key)
	return c, nil
}

func syncUpdateFromPB(m *pb.SyncUpdate) (*SyncUpdate, error) {
	topic, err := topicFromPB(m.Topic)
	if err != nil {
		return nil, err
	}
	if m.Update == nil {
		return nil, fmt.Errorf("%w: sync update without an update", ErrMalformed)
	}
	u, err := updateFromPB(m.Update)
	if err != nil {
		return nil, err
	}
	const maxAge = 365 * 24 * time.Hour // longer than any retention; keeps the conversion from overflowing
	age := min(m.Age, uint64(maxAge.Milliseconds()))
	s := &SyncUpdate{Topic: topic, Update: u, Age: time.Duration(age) * time.Millisecond}
	if m.Beat != nil {
		beat, err := beatFromPB(m.Beat)
		if err != nil {
			return nil, err
		}
		s.Beat = &beat
	}
	return s, nil
}

func topicFromPB(b []byte) (string, error) {
	topic := string(b)
	if err := CheckName("topic", topic); err != nil {
		return "", fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return topic, nil
}
