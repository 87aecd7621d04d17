// Package origin identifies the write that an entry stands for. An ordinary entry is its owner's own write. A copy, which a keeper
// makes of a gone owner's entry, names the original write in Entry.Ext: see PROTOCOL.md, section 10. The package is pure.
package origin

import (
	"bytes"
	"cmp"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Field numbers of the protobuf messages Ext and Origin.
const (
	extOrigin    protowire.Number = 1
	extWithdrawn protowire.Number = 2
	extEnding    protowire.Number = 3
	extTime      protowire.Number = 4
	extSource    protowire.Number = 5
	// Field 6 is reserved.
	extProcess protowire.Number = 7

	originAuthor protowire.Number = 1
	originClock  protowire.Number = 2
	originSource protowire.Number = 3
)

// Write is an entry together with the write that it stands for. For a copy, Author and Clock are the owner's claim: the author's
// signature does not cover them.
type Write struct {
	Author wire.ID
	Clock  wire.Clock // that the author gave it; at most that of the entry
	Copy   bool       // the entry names its origin

	entry  *wire.Entry
	rest   []byte // the ext of the original
	source []byte
}

// Of returns the write that the entry e of owner stands for. An ext that does not begin with a valid origin names none.
func Of(owner wire.ID, e *wire.Entry) Write {
	own := Write{Author: owner, Clock: e.Clock, entry: e, rest: e.Ext}
	if len(e.Ext) == 0 {
		return own
	}
	number, kind, n := protowire.ConsumeTag(e.Ext)
	if n < 0 || kind != protowire.BytesType {
		return own
	}
	message, m := protowire.ConsumeBytes(e.Ext[n:])
	if m >= 0 && number == extSource {
		own.source, own.rest = message, e.Ext[n+m:]
	}
	if m < 0 || number != extOrigin {
		return own
	}
	copied := Write{Copy: true, entry: e, rest: e.Ext[n+m:]}
	if !copied.parse(message) || copied.Clock > e.Clock {
		return own
	}
	return copied
}

// parse decodes an Origin message. It skips unknown fields.
func (w *Write) parse(b []byte) (ok bool) {
	var name []byte
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return false
		}
		b = b[n:]
		switch {
		case number == originAuthor && kind == protowire.BytesType:
			name, n = protowire.ConsumeBytes(b)
		case number == originClock && kind == protowire.VarintType:
			var v uint64
			v, n = protowire.ConsumeVarint(b)
			w.Clock = wire.Clock(v)
		case number == originSource && kind == protowire.BytesType:
			w.source, n = protowire.ConsumeBytes(b)
		default:
			n = protowire.ConsumeFieldValue(number, kind, b)
		}
		if n < 0 {
			return false
		}
		b = b[n:]
	}
	if len(name) != len(w.Author) || w.Clock == 0 {
		return false
	}
	w.Author = wire.ID(name)
	return true
}

// Ext returns the ext of a copy of w: the origin, followed by the ext of the original. source may be zero.
func (w Write) Ext(source Source) []byte {
	if w.Copy && (source.Version == 0 || w.source != nil) {
		return w.entry.Ext // with any fields that this version does not know
	}
	message := protowire.AppendBytes(protowire.AppendTag(nil, originAuthor, protowire.BytesType), w.Author[:])
	message = protowire.AppendVarint(protowire.AppendTag(message, originClock, protowire.VarintType), uint64(w.Clock))
	if source.Version != 0 {
		message = protowire.AppendBytes(protowire.AppendTag(message, originSource, protowire.BytesType), source.encode(w.Author))
	}
	return append(protowire.AppendBytes(protowire.AppendTag(nil, extOrigin, protowire.BytesType), message), w.rest...)
}

// SameOrigin reports whether w and other name the same author and clock. One of them may be the tombstone that ended the other.
func (w Write) SameOrigin(other Write) bool {
	return w.Author == other.Author && w.Clock == other.Clock
}

// SameValue reports whether w and other are live entries of the same write.
func (w Write) SameValue(other Write) bool {
	a, b := w.entry, other.entry
	return w.SameOrigin(other) && !a.Tombstone && !b.Tombstone && a.Written == b.Written && a.Expires == b.Expires &&
		a.ContentType == b.ContentType && bytes.Equal(a.Value, b.Value) && bytes.Equal(w.rest, other.rest)
}

// Compare orders writes as the merged view orders their originals, by clock, author and time; it is negative when w is the earlier.
// Within one write a value comes after a tombstone, since one owner's withdrawal does not end the value for the others.
func (w Write) Compare(other Write) int {
	return cmp.Or(
		w.CompareOrigin(other),
		cmp.Compare(liveRank(w.entry), liveRank(other.entry)), cmp.Compare(w.entry.Written, other.entry.Written),
	)
}

func liveRank(e *wire.Entry) int {
	if e.Tombstone {
		return 0
	}
	return 1
}

// CompareOrigin is like Compare, but all entries of one write are equal, except that Freed ones rank below every write.
func (w Write) CompareOrigin(other Write) int {
	switch freed := w.Ending() == Freed; {
	case freed == (other.Ending() == Freed):
		if order := cmp.Or(cmp.Compare(w.Clock, other.Clock), w.Author.Compare(other.Author)); order != 0 || w.lacksTime() || other.lacksTime() {
			return order
		}
		return cmp.Compare(w.Time(), other.Time()) // an author uses a clock twice if it creates a key again, or loses its store
	case freed:
		return -1
	}
	return 1
}
