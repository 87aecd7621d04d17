package eventlog

// This file encodes and decodes segments.

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// Prefix starts all keys of this layer. The key Prefix itself is the author's head, and Prefix/0 to Prefix/255 are its segments.
const Prefix = gossipstate.LayerPrefix + "ev"

const (
	maxSegments    = 256
	maxSegmentSize = 32 << 10            // bytes: a nearly full segment and the largest record fit
	maxRecords     = 128                 // in one segment
	maxSeq         = 1 << 53             // exclusive; JSON numbers are exact below it
	maxTime        = 253_402_300_799_999 // unix ms: the end of the year 9999
	idSize         = 48                  // bytes: author, generation and sequence number
	headSlot       = -1
)

// Field numbers of the protobuf messages Segment and Record.
const (
	segmentGeneration protowire.Number = 1
	segmentPrevious   protowire.Number = 2
	segmentBase       protowire.Number = 3
	segmentAfter      protowire.Number = 4
	segmentRecord     protowire.Number = 5

	recordName    protowire.Number = 1
	recordOrder   protowire.Number = 2
	recordTime    protowire.Number = 3
	recordCauses  protowire.Number = 4
	recordPayload protowire.Number = 5
	recordTags    protowire.Number = 8

	// The fields of each type, as sets of bits.
	segmentVarints = 1<<segmentGeneration | 1<<segmentPrevious | 1<<segmentBase | 1<<segmentAfter
	recordVarints  = 1<<recordOrder | 1<<recordTime
	recordBytes    = 1<<recordName | 1<<recordCauses | 1<<recordPayload | 1<<recordTags
)

var errMalformed = errors.New("malformed")

// keyOf returns the key of a segment's slot, or of the head.
func keyOf(slot int) string {
	if slot == headSlot {
		return Prefix
	}
	return Prefix + "/" + strconv.Itoa(slot)
}

// slotOf is the inverse of keyOf. It returns false for any other key.
func slotOf(key string) (int, bool) {
	if key == Prefix {
		return headSlot, true
	}
	digits, ok := strings.CutPrefix(key, Prefix+"/")
	slot, err := strconv.ParseUint(digits, 10, 8)
	return int(slot), ok && err == nil && (digits[0] != '0' || len(digits) == 1)
}

// header places a segment in its author's events.
type header struct {
	after Position // the records have this generation, and sequence numbers from after.Seq+1
	base  Position // the author's last event before this generation, as far as the author knew; zero if there was none
}

func (h header) encode() []byte {
	b := appendUint(nil, segmentGeneration, uint64(h.after.Generation))
	b = appendUint(b, segmentPrevious, uint64(h.base.Generation))
	b = appendUint(b, segmentBase, h.base.Seq)
	return appendUint(b, segmentAfter, h.after.Seq)
}

func (h header) valid() bool {
	return h.base.Generation < h.after.Generation && h.base.Seq <= h.after.Seq && h.after.Seq < maxSeq-maxRecords &&
		(h.base.Generation == 0) == (h.base.Seq == 0)
}

// segment is a validated value. Its records are decoded on demand, so that a log takes little memory beside the state. The head is a
// segment without records.
type segment struct {
	header
	slot    int
	data    []byte
	records []recordRef
}

// recordRef locates a record in segment.data.
type recordRef struct {
	start, end uint16
	arrived    int64 // when this node first held the record, in unix ms
}

// last returns the position of the newest record.
func (s *segment) last() Position {
	return Position{s.after.Generation, s.after.Seq + uint64(len(s.records))}
}

// event decodes record i.
func (s *segment) event(author gossipstate.ID, i int) *Event {
	e, err := decodeRecord(s.data[s.records[i].start:s.records[i].end])
	if err != nil {
		panic("broadcast: a validated segment has changed: " + err.Error())
	}
	e.ID = ID{author, Position{s.after.Generation, s.after.Seq + uint64(i) + 1}}
	return &e
}

// decodeSegment validates the value of a slot. The result refers to data.
func decodeSegment(slot int, data []byte) (*segment, error) {
	if len(data) > maxSegmentSize {
		return nil, fmt.Errorf("%w: segment of %d bytes", errMalformed, len(data))
	}
	s := &segment{slot: slot, data: data}
	err := eachField(data, segmentVarints, 1<<segmentRecord, func(f field) error {
		switch f.number {
		case segmentGeneration:
			s.after.Generation = gossipstate.Generation(f.uint)
		case segmentPrevious:
			s.base.Generation = gossipstate.Generation(f.uint)
		case segmentBase:
			s.base.Seq = f.uint
		case segmentAfter:
			s.after.Seq = f.uint
		case segmentRecord:
			if len(s.records) == maxRecords {
				return fmt.Errorf("%w: more than %d records", errMalformed, maxRecords)
			}
			s.records = append(s.records, recordRef{start: uint16(f.end - len(f.bytes)), end: uint16(f.end)})
			_, err := decodeRecord(f.bytes)
			return err
		}
		return nil
	})
	switch {
	case err != nil:
		return nil, err
	case !s.valid():
		return nil, fmt.Errorf("%w: segment header", errMalformed)
	case (slot == headSlot) != (len(s.records) == 0):
		return nil, fmt.Errorf("%w: %d records under %s", errMalformed, len(s.records), keyOf(slot))
	}
	return s, nil
}

// appendRecord appends one record to an encoded segment.
func appendRecord(segment []byte, m *Message, at time.Time, causes []ID) []byte {
	b := appendBytes(nil, recordName, []byte(m.Name))
	b = appendUint(b, recordOrder, uint64(m.Order))
	b = appendUint(b, recordTime, uint64(min(max(at.UnixMilli(), 0), maxTime)))
	b = appendBytes(b, recordCauses, appendIDs(nil, causes))
	b = appendBytes(b, recordPayload, m.Payload)
	b = appendBytes(b, recordTags, []byte(m.Tags))
	return appendBytes(segment, segmentRecord, b)
}

// decodeRecord returns the event without its ID.
func decodeRecord(data []byte) (e Event, err error) {
	var order, at uint64
	var causes, tags []byte
	err = eachField(data, recordVarints, recordBytes, func(f field) error {
		switch f.number {
		case recordName:
			e.Name = string(f.bytes)
		case recordOrder:
			order = f.uint
		case recordTime:
			at = f.uint
		case recordCauses:
			causes = f.bytes
		case recordPayload:
			e.Payload = f.bytes
		case recordTags:
			tags = f.bytes
		}
		return nil
	})
	if err != nil {
		return Event{}, err
	}
	if order > uint64(Causal) || at > maxTime || len(causes) > MaxCauses*idSize || len(causes) > 0 && order != uint64(Causal) {
		return Event{}, fmt.Errorf("%w: record", errMalformed)
	}
	e.Order, e.Time = Order(order), time.UnixMilli(int64(at))
	if err := e.Check(); err != nil {
		return Event{}, fmt.Errorf("%w: %w", errMalformed, err)
	}
	e.Tags = Selector(tags) // not checked: readers that skip the field must deliver the same events
	e.Causes, err = decodeIDs(causes)
	return e, err
}

func appendIDs(b []byte, ids []ID) []byte {
	for _, id := range ids {
		b = append(b, id.Author[:]...)
		b = binary.BigEndian.AppendUint64(b, uint64(id.Generation))
		b = binary.BigEndian.AppendUint64(b, id.Seq)
	}
	return b
}

// decodeIDs decodes a list of IDs, whose authors must be strictly ascending.
func decodeIDs(b []byte) ([]ID, error) {
	if len(b)%idSize != 0 {
		return nil, fmt.Errorf("%w: %d bytes of event IDs", errMalformed, len(b))
	}
	var ids []ID
	for ; len(b) > 0; b = b[idSize:] {
		id := ID{gossipstate.ID(b[:32]), Position{gossipstate.Generation(binary.BigEndian.Uint64(b[32:])), binary.BigEndian.Uint64(b[40:])}}
		if id.Generation == 0 || id.Seq >= maxSeq || len(ids) > 0 && ids[len(ids)-1].Author.Compare(id.Author) >= 0 {
			return nil, fmt.Errorf("%w: event ID", errMalformed)
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// field is one field of a protobuf message.
type field struct {
	number protowire.Number
	uint   uint64
	bytes  []byte
	end    int // offset of the field's end in the message
}

// eachField calls visit for the fields whose bit is set in varintFields or bytesFields, and skips the others.
func eachField(message []byte, varintFields, bytesFields uint, visit func(field) error) error {
	for at := 0; at < len(message); {
		number, kind, n := protowire.ConsumeField(message[at:])
		if n < 0 {
			return fmt.Errorf("%w: %w", errMalformed, protowire.ParseError(n))
		}
		_, _, tag := protowire.ConsumeTag(message[at:])
		value := message[at+tag : at+n : at+n]
		at += n
		if (varintFields|bytesFields)>>number&1 == 0 {
			continue
		}
		f := field{number: number, end: at}
		switch isBytes := bytesFields>>number&1 == 1; {
		case isBytes && kind == protowire.BytesType:
			f.bytes, _ = protowire.ConsumeBytes(value)
		case !isBytes && kind == protowire.VarintType:
			f.uint, _ = protowire.ConsumeVarint(value)
		default:
			return fmt.Errorf("%w: field %d has wire type %d", errMalformed, number, kind)
		}
		if err := visit(f); err != nil {
			return err
		}
	}
	return nil
}

func appendUint(b []byte, number protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, number, protowire.VarintType), v)
}

func appendBytes(b []byte, number protowire.Number, v []byte) []byte {
	if len(v) == 0 {
		return b
	}
	return protowire.AppendBytes(protowire.AppendTag(b, number, protowire.BytesType), v)
}
