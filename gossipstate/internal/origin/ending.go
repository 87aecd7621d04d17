package origin

// This file holds the fields of Entry.Ext that say when a write was made, and why a value has ended.

import (
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Ending is the reason for a tombstone that no client has written. Those of open networks, and those stored before release 0.5, have none.
type Ending uint64

const (
	Freed  Ending = 1 // a later write has replaced the value, and the tombstone ranks below every write
	Lapsed Ending = 2 // the value has expired or was revoked, and the tombstone hides what the value hid
)

// Ending returns the reason that a tombstone gives, or 0.
func (w Write) Ending() Ending {
	if !w.entry.Tombstone {
		return 0
	}
	reason, _ := varintField(w.rest, extEnding)
	return Ending(reason)
}

// MarkEnded returns ext, with the fields for a tombstone that ends w.
func (w Write) MarkEnded(ext []byte, reason Ending) []byte {
	ext = appendField(MarkWithdrawal(ext, w.entry), extEnding, uint64(reason))
	if w.Time() > w.entry.Written {
		return MarkTime(ext, w.Time())
	}
	return ext
}

// MarkWithdrawal returns ext, with the field for a tombstone that withdraws ended.
func MarkWithdrawal(ext []byte, ended *wire.Entry) []byte {
	return appendField(ext, extWithdrawn, ended.Written)
}

// Written returns when e was written, in Unix ms. For a withdrawal that is the time of the value that it has ended.
func Written(e *wire.Entry) (written uint64, withdrawal bool) {
	if written, marked := varintField(e.Ext, extWithdrawn); marked && e.Tombstone {
		return written, true
	}
	return e.Written, false
}

// MarkTime returns ext, with the Time for a write whose owner's clock is behind that of a write which it follows.
func MarkTime(ext []byte, time uint64) []byte { return appendField(ext, extTime, time) }

// Time is like Written, but never less than the Time of a write that w has replaced.
func (w Write) Time() uint64 {
	written, _ := Written(w.entry)
	raised, _ := varintField(w.rest, extTime)
	return max(written, raised)
}

// WithTime returns the ext of w's original with the given Time, if that fits. It names no source.
func (w Write) WithTime(time uint64) []byte {
	var ext []byte
	for rest := w.rest; len(rest) > 0; {
		number, _, size := protowire.ConsumeField(rest)
		if size < 0 {
			return w.rest
		}
		if number != extTime {
			ext = append(ext, rest[:size]...)
		}
		rest = rest[size:]
	}
	if ext = MarkTime(ext, time); len(ext)+len(w.entry.ContentType) > wire.MaxMeta {
		return w.rest
	}
	return ext
}

// MarkProcess returns the ext for a write of an owned key that the process with the given generation makes without a condition.
func MarkProcess(g wire.Generation) []byte { return appendField(nil, extProcess, uint64(g)) }

// Process returns the generation that MarkProcess has put into e, or 0. A withdrawal has none.
func Process(e *wire.Entry) wire.Generation {
	if _, withdrawal := Written(e); withdrawal {
		return 0
	}
	g, _ := varintField(e.Ext, extProcess)
	return wire.Generation(g)
}

// appendField adds a field to a copy of ext, unless ext has it already or has no room.
func appendField(ext []byte, number protowire.Number, value uint64) []byte {
	longer := protowire.AppendVarint(protowire.AppendTag(slices.Clip(ext), number, protowire.VarintType), value)
	if _, has := varintField(ext, number); has || len(longer) > wire.MaxMeta {
		return ext
	}
	return longer
}

// varintField returns the first field of ext with the given number.
func varintField(ext []byte, number protowire.Number) (value uint64, found bool) {
	for len(ext) > 0 {
		field, kind, size := protowire.ConsumeField(ext)
		if size < 0 {
			break
		}
		if field == number && kind == protowire.VarintType {
			_, _, tag := protowire.ConsumeTag(ext)
			value, _ = protowire.ConsumeVarint(ext[tag:])
			return value, true
		}
		ext = ext[size:]
	}
	return 0, false
}

// lacksTime reports whether w is a tombstone with which a keeper of an earlier release may have ended a value at any later time.
func (w Write) lacksTime() bool {
	_, withdrawal := Written(w.entry)
	return w.Copy && w.entry.Tombstone && !withdrawal && len(w.source) == 0
}
