package keeper

import (
	"cmp"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// valueShare is the divisor of its quota that gives the values which one keeper adopts on one topic. Guess.
	valueShare = 4
	// MaxValues is the number of those values under the base limits.
	MaxValues = wire.MaxEntries / valueShare

	// maxTombstones is the number of its own tombstones up to which a keeper copies those that hide nothing. Beyond it an owner drops
	// its oldest, and would copy them again.
	maxTombstones = wire.MaxEntries / 4
)

// budget is what a keeper may still adopt. The last quarter of its quota is always left to its own writes.
type budget struct {
	values, valueBytes, tombstones int
	entries, bytes                 int
}

// budgetOf returns the budget of self, as if it held no copies yet: deduct those with holds.
func budgetOf(v *View, self gossipstate.ID) budget {
	quota := cmp.Or(v.Quota, wire.BaseLimits())
	own, _, _ := v.State.Digest(self)
	tombstones, _ := v.State.TombstoneSize(self)
	return budget{
		values: quota.Entries / valueShare, valueBytes: quota.Bytes / valueShare,
		tombstones: maxTombstones - tombstones.Entries,
		entries:    quota.Entries*3/4 - int(own.Entries), bytes: quota.Bytes*3/4 - int(own.Bytes),
	}
}

// holds deducts r, an entry of this node, if it is an adopted value.
func (b *budget) holds(r gossipstate.Record) {
	if r.Live() && r.Author() != r.Owner {
		b.values--
		b.valueBytes -= r.Entry.Size()
	}
}

func sizeOf(m *gossipstate.Mutation) int {
	return len(m.Key) + len(m.Value) + len(m.ContentType) + len(m.Ext)
}

// take reports whether m fits, and deducts it if so. hides is whether m is a tombstone that hides a live entry.
func (b *budget) take(m *gossipstate.Mutation, hides bool) bool {
	size := sizeOf(m)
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
