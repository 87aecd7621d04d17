package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"maps"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/node/api"
)

// stateFollower continues one watch of the state over many connections. Event IDs do not survive a restart of the node, so it
// remembers the keys and compares them with the node's snapshot.
type stateFollower struct {
	topic   string
	options api.WatchOptions // as the user gave them

	since *uint64               // ID of the last event; nil until a snapshot is complete
	known map[entryID]entryMark // nil if the watch began without a snapshot
	mute  bool                  // the snapshot is the starting point, which the user did not ask to see

	fresh    bool             // no event has arrived on this connection yet
	snapshot map[entryID]bool // the keys of the snapshot that is arriving; nil between snapshots
}

// entryID identifies a key. owner is "" for a shared key.
type entryID struct{ key, owner string }

// entryMark identifies a key's value. The version alone does not, because two owners can write the same version.
type entryMark struct {
	version api.Uint64
	hash    [sha256.Size]byte
	owner   string
}

func newStateFollower(topic string, o api.WatchOptions) *stateFollower {
	f := &stateFollower{topic: topic, options: o, since: o.Since}
	if o.Since == nil {
		f.known, f.mute = map[entryID]entryMark{}, !o.Initial
	}
	return f
}

// follow passes the changes to handle until the connection ends.
func (f *stateFollower) follow(ctx context.Context, node *api.Client, handle func(api.Event) error) error {
	for e, err := range node.WatchState(ctx, f.connect()) {
		if err != nil {
			return err
		}
		for _, change := range f.take(e) {
			if err := handle(change); err != nil {
				return err
			}
		}
	}
	return nil
}

// connect returns the options for a new connection.
func (f *stateFollower) connect() api.WatchOptions {
	f.fresh, f.snapshot = true, nil
	if f.since == nil {
		f.snapshot = map[entryID]bool{}
	}
	return api.WatchOptions{Prefix: f.options.Prefix, Since: f.since, Initial: f.since == nil}
}

// take records an event of the node and returns the changes that the user has not seen yet.
func (f *stateFollower) take(e api.Event) []api.Event {
	fresh := f.fresh
	f.fresh = false
	if e.ID != 0 {
		f.since = new(uint64(e.ID))
	}
	id := entryID{key: e.Value.Key}
	if !gossipstate.Shared(f.topic, id.key) {
		id.owner = e.Value.Owner
	}
	switch e.Kind {
	case api.EventGap:
		f.since, f.snapshot = nil, map[entryID]bool{}
		if fresh && f.known != nil {
			return nil
		}
		f.known = map[entryID]entryMark{} // a gap promises the user all keys
	case api.EventSynced:
		return f.endSnapshot()
	case api.EventDel:
		delete(f.known, id)
	case api.EventPut:
		old, had := f.known[id]
		mark := entryMark{e.Value.Version, sha256.Sum256(e.Value.Value), e.Value.Owner}
		if f.known != nil {
			f.known[id] = mark
		}
		if f.snapshot != nil {
			f.snapshot[id] = true
			if f.mute || had && old.version == mark.version && old.hash == mark.hash {
				return nil
			}
		}
	}
	return []api.Event{e}
}

// endSnapshot returns a deletion for each known key that the snapshot lacks, sorted by key.
func (f *stateFollower) endSnapshot() (deletions []api.Event) {
	if f.snapshot == nil {
		return nil
	}
	byKey := func(x, y entryID) int { return cmp.Or(cmp.Compare(x.key, y.key), cmp.Compare(x.owner, y.owner)) }
	for _, id := range slices.SortedFunc(maps.Keys(f.known), byKey) {
		if f.snapshot[id] {
			continue
		}
		if !f.mute {
			gone := api.Value{Key: id.key, Owner: f.known[id].owner, Version: f.known[id].version, Deleted: true} // the last known ones
			deletions = append(deletions, api.Event{Kind: api.EventDel, Change: api.Change{Value: gone}})
		}
		delete(f.known, id)
	}
	f.snapshot, f.mute = nil, false
	return deletions
}
