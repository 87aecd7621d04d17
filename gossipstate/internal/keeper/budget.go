package keeper

import (
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// What one keeper adopts on one topic under the base limits. Guess: a quarter of an owner's quota. A larger quota raises the first
// two in proportion.
const (
	MaxValues = wire.MaxEntries / 4
	MaxBytes  = wire.MaxBytes / 4

	// maxTombstones is the number of its own tombstones up to which a keeper copies those that hide nothing. Beyond it an owner drops
	// its oldest, and would copy them again.
	maxTombstones = wire.MaxEntries / 4
)

// budget is what a keeper may still adopt. The last quarter of its quota is always left to its own writes.
type budget struct {
	values, valueBytes, tombstones int
	entries, bytes                 int
}

func budgetOf(own []gossipstate.Record, quota wire.Limits) budget {
	b := budget{
		values: quota.Entries / wire.MaxEntries * MaxValues, valueBytes: quota.Bytes / wire.MaxBytes * MaxBytes, tombstones: maxTombstones,
		entries: quota.Entries*3/4 - len(own), bytes: quota.Bytes * 3 / 4,
	}
	for _, r := range own {
		b.bytes -= r.Entry.Size()
		if !r.Live() {
			b.tombstones--
		} else if writeOf(r).Author != r.Owner {
			b.values--
			b.valueBytes -= r.Entry.Size()
		}
	}
	return b
}

// take reports whether m fits, and deducts it if so. hides is whether m is a tombstone that hides a live entry.
func (b *budget) take(m *gossipstate.Mutation, hides bool) bool {
	size := len(m.Key) + len(m.Value) + len(m.ContentType) + len(m.Ext)
	switch {
	case b.entries < 1 || b.bytes < size:
		return false
	case m.Delete && (hides || b.tombstones > 0):
		b.tombstones--
	case !m.Delete && b.values > 0 && b.valueBytes >= size:
		b.values--
		b.valueBytes -= size
	default:
		return false
	}
	b.entries--
	b.bytes -= size
	return true
}
