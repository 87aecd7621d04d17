package history

// This file encodes and decodes the frames of a journal.

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

const (
	format      = 1        // the first byte of a frame's body
	headerSize  = 8        // the length and the CRC of the body
	frameTarget = 32 << 10 // bytes of changes after which a frame is full
	maxFrame    = 1 << 20  // bytes; a full frame, one more change and the names take less than half
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	errDamaged = errors.New("damaged frame")
)

// frame is the unit that a journal writes. It holds a gap or any number of changes. Its times are Unix milliseconds.
type frame struct {
	number   uint64
	previous int64  // the time of the frame before it
	time     int64  // of its last change
	sum      uint64 // of the topic's state after it; see stateSum
	gap      Gap    // if Reason is not ""
	writers  []peer.ID
	names    []string // of the writers
	changes  []byte

	indexes map[peer.ID]uint64 // of the writers, from 1; only while changes are added
}

func appendText[T ~string | ~[]byte](b []byte, text T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(text))), text...)
}

func appendTime(b []byte, t time.Time) []byte {
	if t.IsZero() {
		return append(b, 0)
	}
	return binary.AppendVarint(b, t.UnixMilli())
}

// add appends a change.
func (f *frame) add(at time.Time, e *replica.Event) {
	f.time = at.UnixMilli()
	b := binary.AppendUvarint(appendTime(appendText(f.changes, e.New.Key), at), uint64(e.Kind))
	f.changes = f.appendValue(f.appendValue(appendText(b, e.Cause), &e.Old), &e.New)
}

// The forms of an encoded value.
const (
	noValue = iota
	liveValue
	deletedValue
)

func (f *frame) appendValue(b []byte, v *replica.Value) []byte {
	switch {
	case v.Key == "":
		return append(b, noValue)
	case v.Deleted:
		b = append(b, deletedValue)
	default:
		b = append(b, liveValue)
	}
	for _, n := range [...]uint64{f.indexOf(v.Owner), f.indexOf(v.Author), uint64(v.Clock), uint64(v.Version)} {
		b = binary.AppendUvarint(b, n)
	}
	return appendText(appendText(appendTime(appendTime(b, v.Written), v.Expires), v.ContentType), v.Value)
}

func (f *frame) indexOf(id peer.ID) uint64 {
	if id == "" || f.indexes[id] != 0 {
		return f.indexes[id]
	}
	if f.indexes == nil {
		f.indexes = map[peer.ID]uint64{}
	}
	f.writers = append(f.writers, id)
	f.indexes[id] = uint64(len(f.writers))
	return f.indexes[id]
}

func (f *frame) encode() []byte {
	b := append(make([]byte, headerSize, len(f.changes)+256), format)
	b = binary.AppendVarint(binary.AppendVarint(binary.AppendUvarint(b, f.number), f.previous), f.time)
	b = appendText(binary.AppendUvarint(b, f.sum), f.gap.Reason)
	b = binary.AppendUvarint(appendTime(appendTime(b, f.gap.From), f.gap.To), uint64(len(f.writers)))
	for i, id := range f.writers {
		b = appendText(appendText(b, id), f.names[i])
	}
	b = append(b, f.changes...)
	binary.LittleEndian.PutUint32(b, uint32(len(b)-headerSize))
	binary.LittleEndian.PutUint32(b[4:], crc32.Checksum(b[headerSize:], castagnoli))
	return b
}

// readFrame returns the next frame of r, whose changes stay valid until buffer is used again. The error is io.EOF at the end of r.
func readFrame(r io.Reader, buffer *bytes.Buffer) (*frame, error) {
	var header [headerSize]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return nil, err
	}
	size := binary.LittleEndian.Uint32(header[:])
	if size > maxFrame {
		return nil, errDamaged
	}
	buffer.Reset()
	if _, err := io.CopyN(buffer, r, int64(size)); err != nil {
		return nil, errDamaged
	}
	if crc32.Checksum(buffer.Bytes(), castagnoli) != binary.LittleEndian.Uint32(header[4:]) {
		return nil, errDamaged
	}
	return decodeFrame(buffer.Bytes())
}

func decodeFrame(body []byte) (*frame, error) {
	d := decoder{rest: body}
	if d.number() != format {
		return nil, errDamaged
	}
	f := &frame{number: d.number(), previous: d.signed(), time: d.signed(), sum: d.number()}
	f.gap = Gap{Reason: Reason(d.text()), From: d.time(), To: d.time()}
	for n := d.number(); n > 0 && !d.failed; n-- {
		f.writers, f.names = append(f.writers, peer.ID(d.text())), append(f.names, string(d.text()))
	}
	if f.changes = d.rest; d.failed {
		return nil, errDamaged
	}
	return f, nil
}

// eachChange calls visit with the time of each change, and with the change itself if its key has the prefix, until visit returns false.
func (f *frame) eachChange(prefix string, visit func(time.Time, *Change) bool) error {
	for d := (decoder{rest: f.changes}); len(d.rest) > 0; {
		key := string(d.text())
		c := Change{Time: d.time(), Kind: replica.EventKind(d.number()), Cause: replica.Cause(d.text())}
		if c.Old, c.New = f.decodeValue(&d, key), f.decodeValue(&d, key); d.failed {
			return errDamaged
		}
		var selected *Change
		if strings.HasPrefix(key, prefix) {
			selected = new(c)
			selected.Old.Value.Value, selected.New.Value.Value = bytes.Clone(c.Old.Value.Value), bytes.Clone(c.New.Value.Value)
		}
		if !visit(c.Time, selected) {
			break
		}
	}
	return nil
}

func (f *frame) decodeValue(d *decoder, key string) (v Version) {
	form := d.number()
	if form == noValue {
		return v
	}
	v.Key, v.Deleted = key, form == deletedValue
	v.Owner, v.Writer = f.writer(d.number())
	if author, name := f.writer(d.number()); author != "" {
		v.Author, v.Writer = author, name
	}
	v.Clock, v.Version = gossipstate.Clock(d.number()), gossipstate.Version(d.number())
	v.Written, v.Expires, v.ContentType = d.time(), d.time(), string(d.text())
	if value := d.text(); !v.Deleted {
		v.Value.Value = value
	}
	return v
}

func (f *frame) writer(index uint64) (id peer.ID, name string) {
	if index == 0 || index > uint64(len(f.writers)) {
		return "", ""
	}
	return f.writers[index-1], f.names[index-1]
}

// decoder reads fields. After a failure it returns zero values.
type decoder struct {
	rest   []byte
	failed bool
}

func (d *decoder) number() uint64 {
	n, size := binary.Uvarint(d.rest)
	d.skip(size)
	return n
}

func (d *decoder) signed() int64 {
	n, size := binary.Varint(d.rest)
	d.skip(size)
	return n
}

func (d *decoder) skip(size int) {
	if size <= 0 {
		*d = decoder{failed: true}
		return
	}
	d.rest = d.rest[size:]
}

func (d *decoder) text() (text []byte) {
	size := d.number()
	if size > uint64(len(d.rest)) {
		*d = decoder{failed: true}
		return nil
	}
	text, d.rest = d.rest[:size], d.rest[size:]
	return text
}

func (d *decoder) time() time.Time { return timeOf(d.signed()) }

// timeOf converts Unix milliseconds, and 0 to the zero time.
func timeOf(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}
