// This file remembers the most recent values that disappeared without a delete, so that a key's history can name the cause.

package replica

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// removal records a value that disappeared without a delete.
type removal struct {
	removalSource
	clock gossipstate.Clock
	at    time.Time
}

// removalSource is the part of a removal that is the same for all keys of a dropped owner.
type removalSource struct {
	owner, author gossipstate.ID
	cause         Cause
}

// removalKey is the hash of a shared key, or of an owned key and its owner.
type removalKey [16]byte

func (tt *topicState) removalKey(owner gossipstate.ID, key string) removalKey {
	if gossipstate.Shared(tt.Name, key) {
		owner = gossipstate.ID{}
	}
	hash := wire.KeyHash(string(owner[:]) + key)
	return removalKey(hash[:])
}

// removals holds the most recent removals, at most twice wire.MaxEntries. The zero value is empty.
type removals struct{ newer, older removalSet }

// removalSet stores the source of consecutive removals only once.
type removalSet struct {
	byKey   map[removalKey]packedRemoval
	sources []removalSource
}

type packedRemoval struct {
	source int // index in removalSet.sources
	clock  gossipstate.Clock
	at     int64 // Unix nanoseconds
}

func (all *removals) empty() bool { return len(all.newer.byKey)+len(all.older.byKey) == 0 }

func (all *removals) add(key removalKey, e removal) {
	set := &all.newer
	if set.byKey == nil || max(len(set.byKey), len(set.sources)) >= wire.MaxEntries {
		*set, all.older = removalSet{byKey: map[removalKey]packedRemoval{}}, *set
	}
	if n := len(set.sources); n == 0 || set.sources[n-1] != e.removalSource {
		set.sources = append(set.sources, e.removalSource)
	}
	set.byKey[key] = packedRemoval{len(set.sources) - 1, e.clock, e.at.UnixNano()}
}

func (all *removals) get(key removalKey) (removal, bool) {
	for _, set := range []removalSet{all.newer, all.older} {
		if p, ok := set.byKey[key]; ok {
			return removal{set.sources[p.source], p.clock, time.Unix(0, p.at)}, true
		}
	}
	return removal{}, false
}

func (all *removals) remove(key removalKey) {
	delete(all.newer.byKey, key)
	delete(all.older.byKey, key)
}
