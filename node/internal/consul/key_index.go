// This file keeps an index of the visible keys, with the change numbers that blocking queries need.

package consul

import (
	"iter"
	"slices"
	"strings"

	"github.com/tidwall/btree"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// maxDeletions is the number of deleted keys that are remembered. Forgetting them changes the index of every list. Guess.
const maxDeletions = 4096

// keyEntry is a key as Consul encodes it.
type keyEntry struct {
	LockIndex, Flags uint64
	Key              string
	Value            []byte // shared with the replica; nil if it is empty
	indexes
	deleted bool
}

// keyRange is one key, or all keys with a prefix.
type keyRange struct {
	key    string
	prefix bool
}

// keyIndex holds the keys, and wakes only the queries that a change concerns. It is not safe for concurrent use.
type keyIndex struct {
	entries   btree.Map[string, keyEntry]
	deletions int    // among the entries
	index     uint64 // of the last change
	floor     uint64 // no deletion after this index has been forgotten
	waiting   map[keyRange]*waiters
}

type waiters struct {
	changed chan struct{}
	count   int
}

func newKeyIndex(start uint64) *keyIndex {
	return &keyIndex{index: start, floor: start, waiting: map[keyRange]*waiters{}}
}

// apply takes in whole commits, which all get one index. After Lagged, the keys that do not follow are gone.
func (x *keyIndex) apply(events iter.Seq[replica.Event], visible func(key string) bool) {
	next := x.index + 1
	var missing map[string]bool
	for e := range events {
		switch {
		case e.Kind == replica.Lagged:
			missing = map[string]bool{}
			for _, key := range x.entries.Keys() {
				missing[key] = true
			}
		case e.Kind == replica.Put && visible(e.New.Key):
			delete(missing, e.New.Key)
			x.put(e.New.Key, e.New.Value, next)
		case e.Kind == replica.Deleted:
			x.delete(e.New.Key, next)
		}
	}
	for key := range missing {
		x.delete(key, next)
	}
	if x.deletions > maxDeletions {
		x.forgetDeletions()
	}
}

func (x *keyIndex) put(key string, value []byte, index uint64) {
	e := keyEntry{Key: key, indexes: indexes{index, index}}
	if len(value) > 0 {
		e.Value = value
	}
	switch old, known := x.entries.Get(key); {
	case !known:
	case old.deleted:
		x.deletions--
	case slices.Equal(old.Value, value):
		return
	default:
		e.CreateIndex = old.CreateIndex
	}
	x.store(e)
}

func (x *keyIndex) delete(key string, index uint64) {
	if old, known := x.entries.Get(key); known && !old.deleted {
		x.deletions++
		x.store(keyEntry{Key: key, ModifyIndex: index, deleted: true})
	}
}

// store records a change. Its cost does not depend on the number of waiting queries.
func (x *keyIndex) store(e keyEntry) {
	x.entries.Set(e.Key, e)
	x.index = e.ModifyIndex
	x.wake(keyRange{key: e.Key})
	for end := range len(e.Key) + 1 {
		x.wake(keyRange{e.Key[:end], true})
	}
}

func (x *keyIndex) wake(r keyRange) {
	if w := x.waiting[r]; w != nil {
		close(w.changed)
		delete(x.waiting, r)
	}
}

func (x *keyIndex) forgetDeletions() {
	for _, e := range x.entries.Values() {
		if e.deleted {
			x.entries.Delete(e.Key)
		}
	}
	x.deletions, x.floor = 0, x.index
}

// read returns the keys of a range in order, and an index that rises whenever they change. A separator after the prefix ends the
// name of a folder, which is listed once. The entries after a folder's first key are skipped: they cannot change the result.
func (x *keyIndex) read(r keyRange, separator string) (found []keyEntry, index uint64) {
	at := x.entries.Iter()
	for more := at.Seek(r.key); more && strings.HasPrefix(at.Key(), r.key) && (r.prefix || at.Key() == r.key); {
		e := at.Value()
		index = max(index, e.ModifyIndex)
		switch folder, _, nested := strings.Cut(e.Key[len(r.key):], separator); {
		case e.deleted:
			more = at.Next()
		case nested && separator != "":
			e.Key = r.key + folder + separator
			found, more = append(found, e), at.Seek(e.Key+"\xff") // keys are UTF-8, which lacks that byte
		default:
			found, more = append(found, e), at.Next()
		}
	}
	if r.prefix || index == 0 {
		index = max(index, x.floor)
	}
	return found, index
}

// join registers a query that waits for a change of r. It must leave again.
func (x *keyIndex) join(r keyRange) *waiters {
	if x.waiting[r] == nil {
		x.waiting[r] = &waiters{changed: make(chan struct{})}
	}
	x.waiting[r].count++
	return x.waiting[r]
}

func (x *keyIndex) leave(r keyRange, w *waiters) {
	if w.count--; w.count == 0 && x.waiting[r] == w {
		delete(x.waiting, r)
	}
}
