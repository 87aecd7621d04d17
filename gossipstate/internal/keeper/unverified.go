package keeper

// This file checks copies against their originals. The origin of a copy is only its keeper's claim, and the original is usually gone
// by the time that the keeper is revoked. So each copy is checked when it arrives, and the exceptions are remembered.

import (
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// droppedFor is how long the values of a dropped owner still count as originals: the order to drop it can overtake the copies. Guess.
const droppedFor = 10 * time.Minute

// Unverified is the set of copies on one topic whose original this node has never held. It is normally empty, and never larger than
// the state. The zero value is empty. It is not safe for concurrent use.
type Unverified struct {
	// Changed is set by every change of what Encode returns. The caller clears it.
	Changed bool

	keepers   map[gossipstate.ID]*unverifiedKeys
	dropped   map[string]gossipstate.Record
	droppedAt time.Time
}

type unverifiedKeys struct {
	since time.Time
	keys  map[string]bool
}

// Has reports whether r is an unverified copy. u may be nil.
func (u *Unverified) Has(r gossipstate.Record) bool {
	return u != nil && u.keepers[r.Owner] != nil && u.keepers[r.Owner].keys[r.Entry.Key]
}

// Since returns when the first of keeper's unverified copies arrived, or the zero time if it has none.
func (u *Unverified) Since(keeper gossipstate.ID) time.Time {
	if k := u.keepers[keeper]; k != nil {
		return k.since
	}
	return time.Time{}
}

func (u *Unverified) add(keeper gossipstate.ID, key string, now time.Time) {
	if u.keepers == nil {
		u.keepers = map[gossipstate.ID]*unverifiedKeys{}
	}
	if u.keepers[keeper] == nil {
		u.keepers[keeper] = &unverifiedKeys{since: now, keys: map[string]bool{}}
	}
	u.keepers[keeper].keys[key], u.Changed = true, true
}

func (u *Unverified) remove(keeper gossipstate.ID, key string) {
	if k := u.keepers[keeper]; k != nil && k.keys[key] {
		delete(k.keys, key)
		if u.Changed = true; len(k.keys) == 0 {
			delete(u.keepers, keeper)
		}
	}
}

// Check examines a change of another owner that state has just applied. Copies of writes from before acceptBefore, in unix ms, pass
// without an original: a node that is new to the topic has nothing to compare them with.
func (u *Unverified) Check(state *gossipstate.State, owner gossipstate.ID, change *gossipstate.Result, acceptBefore uint64, now time.Time) {
	replaced := map[string]gossipstate.Record{}
	for _, e := range change.ReplacedCopies {
		if r := (gossipstate.Record{Owner: owner, Entry: e}); !u.Has(r) {
			replaced[e.Key] = r
		}
	}
	for _, key := range change.Removed {
		u.remove(owner, key)
	}
	for _, e := range change.Changed {
		r := gossipstate.Record{Owner: owner, Entry: e}
		confirms := func(other gossipstate.Record) bool { return other.Owner != owner && !u.Has(other) && copies(r, other) }
		if r.Author() != owner && e.Written >= acceptBefore && !copies(r, replaced[e.Key]) && !copies(r, u.dropped[e.Key]) &&
			!slices.ContainsFunc(entriesOf(state, e.Key), confirms) {
			u.add(owner, e.Key, now)
		} else if len(u.keepers) > 0 {
			u.remove(owner, e.Key)
			for _, other := range entriesOf(state, e.Key) {
				if copies(other, r) { // it arrived before its original
					u.remove(other.Owner, e.Key)
				}
			}
		}
	}
}

// entriesOf returns all entries for a shared key. An original is genuine even if a write rule hides it.
func entriesOf(state *gossipstate.State, key string) []gossipstate.Record {
	return append(state.Writers(key), state.Hidden(key)...)
}

// copies reports whether r has the value of original, or ends the same write. original may be the zero Record.
func copies(r, original gossipstate.Record) bool {
	return original.Entry != nil && (writeOf(r).SameValue(writeOf(original)) || !r.Live() && writeOf(r).SameOrigin(writeOf(original)))
}

// Drop records that owner was dropped from the state, with the given events.
func (u *Unverified) Drop(owner gossipstate.ID, events []gossipstate.Event, now time.Time) {
	for _, e := range events {
		if e.Old.Live() {
			u.Remember(e.Old, now)
		}
	}
	u.Changed = u.Changed || u.keepers[owner] != nil
	delete(u.keepers, owner)
}

// Remember lets an entry that has left the state count as an original for a while.
func (u *Unverified) Remember(r gossipstate.Record, now time.Time) {
	if u.dropped == nil {
		u.dropped, u.droppedAt = map[string]gossipstate.Record{}, now
	}
	if !u.Has(r) {
		u.dropped[r.Entry.Key] = r
	}
}

// Expire releases the values of owners that were dropped a while ago.
func (u *Unverified) Expire(now time.Time) {
	if now.Sub(u.droppedAt) > droppedFor {
		u.dropped = nil
	}
}

// storedKeys is the stored form of unverifiedKeys.
type storedKeys struct {
	Keeper [32]byte `json:"keeper"`
	Since  int64    `json:"since"` // unix ms
	Keys   []string `json:"keys"`
}

// Encode returns the set in its stored form, or nil if it is empty.
func (u *Unverified) Encode() ([]byte, error) {
	if len(u.keepers) == 0 {
		return nil, nil
	}
	var all []storedKeys
	for _, id := range slices.SortedFunc(maps.Keys(u.keepers), gossipstate.ID.Compare) {
		all = append(all, storedKeys{id, u.keepers[id].since.UnixMilli(), slices.Sorted(maps.Keys(u.keepers[id].keys))})
	}
	return json.Marshal(all)
}

// Decode adds what Encode returned.
func (u *Unverified) Decode(b []byte) error {
	if len(b) == 0 {
		return nil
	}
	var all []storedKeys
	if err := json.Unmarshal(b, &all); err != nil {
		return err
	}
	for _, k := range all {
		for _, key := range k.Keys {
			u.add(k.Keeper, key, time.UnixMilli(k.Since))
		}
	}
	u.Changed = false
	return nil
}
