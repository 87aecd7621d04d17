// This file stores other owners' entries before a write of this node that replaces them. Without that:
//
//  1. Node A writes key k. B receives the value, but has not stored it yet.
//  2. B deletes k, stores the tombstone, and crashes. A is now the only node that has the value, and stays away.
//  3. The tombstone hides nothing, so B drops it. No node remembers that it has received the value.
//  4. A returns, and the deleted value shows again.
//
// Invariant: if the store has a write of this node under a shared key, it also has what the node had received under that key.
// A whole batch is stored for this, because one copy alone may give up entries whose successors are in another.

package disk

import (
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/store"
)

// maxUnstoredKeys bounds unstoredKeys, which would grow for as long as the disk fails. Guess.
const maxUnstoredKeys = 65536

// unstoredKeys holds the shared keys under which the store may lack an entry of another owner.
type unstoredKeys struct {
	taken    uint64              // the number of the latest batch; the first is 1
	batchOf  map[topicKey]uint64 // the first batch that has all entries of the key
	overflow uint64              // the same for the keys that did not fit; unless it is 0, every key counts as unstored
}

type topicKey struct{ topic, key string }

func (u *unstoredKeys) add(topic, key string) {
	if len(u.batchOf) >= maxUnstoredKeys {
		u.overflow = u.taken + 1
		return
	}
	if u.batchOf == nil {
		u.batchOf = map[topicKey]uint64{}
	}
	u.batchOf[topicKey{topic, key}] = u.taken + 1
}

func (u *unstoredKeys) has(topic, key string) bool {
	return u.overflow != 0 || u.batchOf[topicKey{topic, key}] != 0
}

// nextBatch returns the number of a batch that is being taken.
func (u *unstoredKeys) nextBatch() uint64 {
	u.taken++
	return u.taken
}

// stored records that the store has all that was received before the given batch was taken.
func (u *unstoredKeys) stored(batch uint64) {
	if u.overflow <= batch {
		u.overflow = 0
	}
	maps.DeleteFunc(u.batchOf, func(_ topicKey, needed uint64) bool { return needed <= batch })
	if len(u.batchOf) == 0 {
		u.batchOf = nil // maps never shrink
	}
}

// replacesUnstored reports whether the store may lack another owner's entry under the key of one of own. A withdrawal
// replaces no such entry.
func (d *Disk) replacesUnstored(topic string, own []gossipstate.Entry) bool {
	return slices.ContainsFunc(own, func(e gossipstate.Entry) bool {
		return gossipstate.Shared(topic, e.Key) && d.unstored.has(topic, e.Key) && !gossipstate.Record{Entry: &e}.Withdrawn()
	})
}

// writeAfterBatch stores a batch and then own, and waits for that.
func (d *Disk) writeAfterBatch(own store.Write, now time.Time) error {
	return d.awaitBatch(own.Topic, now, func(b Batch) error { return b.commitBefore(d.store, own) })
}

// commitBefore writes b and then own. If b ends with a piece of copies, own shares that transaction, which saves an fsync.
func (b Batch) commitBefore(st Store, own store.Write) error {
	var last []store.Write
	if len(b.records)+len(b.drops) == 0 {
		last, b.givingUp = b.givingUp, nil
		if pieceOf(b.writes) == len(b.writes) {
			last, b.writes = slices.Concat(b.writes, last), nil
		}
	}
	if err := b.Commit(st); err != nil {
		return err
	}
	return st.Commit(slices.Concat(last, []store.Write{own}))
}
