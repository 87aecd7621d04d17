package api

// This file holds the client's watch of the state.

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"iter"
	"slices"
	"strconv"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// WatchOptions select what WatchState yields. The zero value selects every subsequent change.
type WatchOptions struct {
	Prefix  string
	Initial bool    // first yield the existing entries as EventPut, followed by EventSynced
	Since   *uint64 // resume after this event ID; if events were dropped since, yield EventGap and continue as with Initial
	Exact   bool    // Prefix is a whole key: leave out longer ones
	// SkipUnchanged leaves out events after which the value is the same: renewals of a TTL, repeated writes and EventLost. Unless Since
	// is set, a watch that falls behind then gets only the keys that differ, instead of EventGap and all keys.
	SkipUnchanged bool
}

// WatchState yields the changes of the topic in order, until ctx ends or the caller stops. An error ends the sequence. The end
// of ctx yields no error. EventSynced is yielded once before the changes, and again after each EventGap and the snapshot that
// follows it. The loop body may call any method of the client.
//
// After WithReconnect, a restart of the node yields one event without an ID for each key that was set or deleted meanwhile. For
// that, and for SkipUnchanged, the watch reads all its keys at the start and keeps a hash of each.
func (c *Client) WatchState(ctx context.Context, o WatchOptions) iter.Seq2[Event, error] {
	return watchStream(ctx, c, func() streamReader[Event] { return newStateReader(c.topic, o, c.reconnect != nil || o.SkipUnchanged) })
}

// stateReader continues one watch of the state over many connections. Event IDs do not survive a restart of the node, so it
// remembers the keys and compares them with the node's snapshot. It also does the filtering, which older nodes do not offer.
type stateReader struct {
	topic    string
	options  WatchOptions // as the caller gave them
	compares bool         // otherwise events are only passed on

	since    *uint64               // ID of the last event; nil until a snapshot is complete
	known    map[entryID]entryMark // nil if the watch began without a snapshot
	mute     bool                  // the snapshot is the starting point, which the caller did not ask to see
	unsynced bool                  // the caller waits for EventSynced

	fresh    bool             // no event has arrived on this connection yet
	snapshot map[entryID]bool // the keys of the snapshot that is arriving; nil between snapshots
}

// entryID identifies a key. owner is "" for a shared key.
type entryID struct{ key, owner string }

// entryMark identifies a key's value. The version alone does not, because two owners can write the same version.
type entryMark struct {
	version Uint64
	hash    [sha256.Size]byte
	owner   string
}

func newStateReader(topic string, o WatchOptions, compares bool) *stateReader {
	r := &stateReader{topic: topic, options: o, compares: compares, since: o.Since, unsynced: true}
	if o.Since == nil {
		r.known, r.mute = map[entryID]entryMark{}, !o.Initial
	}
	return r
}

func (r *stateReader) open(ctx context.Context, c *Client) iter.Seq2[rawEvent, error] {
	query := c.params("prefix", r.options.Prefix)
	r.fresh, r.snapshot = true, nil
	switch {
	case r.since != nil:
		query.Set("since", strconv.FormatUint(*r.since, 10))
	case r.compares || r.options.Initial:
		query.Set("initial", "true")
		r.snapshot = map[entryID]bool{}
	}
	return c.stream(ctx, "/v1/watch/state", query)
}

func (r *stateReader) read(raw rawEvent) ([]Event, error) {
	e, err := stateEvent(raw)
	if err != nil {
		return nil, err
	}
	return r.take(e), nil
}

// take records an event of the node and returns those that the caller has not seen yet.
func (r *stateReader) take(e Event) []Event {
	fresh := r.fresh
	r.fresh = false
	if e.ID != 0 {
		r.since = new(uint64(e.ID))
	}
	switch {
	case r.options.Exact && e.Value.Key != "" && e.Value.Key != r.options.Prefix:
		return nil
	case !r.compares:
	case e.Kind == EventSynced:
		return r.endSnapshot(e)
	case e.Kind == EventDel:
		delete(r.known, r.idOf(e.Value))
	case e.Kind == EventGap && !r.beginSnapshot(fresh), e.Kind == EventPut && !r.put(e), e.Kind == EventLost && r.options.SkipUnchanged:
		return nil
	}
	return []Event{e}
}

func (r *stateReader) idOf(v Value) entryID {
	if gossipstate.Shared(r.topic, v.Key) {
		return entryID{key: v.Key}
	}
	return entryID{v.Key, v.Owner}
}

// put records a value, and reports whether the caller gets it.
func (r *stateReader) put(e Event) bool {
	id, mark := r.idOf(e.Value), entryMark{e.Value.Version, sha256.Sum256(e.Value.Value), e.Value.Owner}
	old := r.known[id]
	if r.known != nil {
		r.known[id] = mark
	}
	if r.snapshot == nil {
		return !r.options.SkipUnchanged || e.Old == nil || e.Old.Deleted || !bytes.Equal(e.Old.Value, e.Value.Value)
	}
	r.snapshot[id] = true
	return !r.mute && (old.hash != mark.hash || old.version != mark.version && !r.options.SkipUnchanged)
}

// beginSnapshot handles a gap, and reports whether the caller gets it.
func (r *stateReader) beginSnapshot(reconnected bool) bool {
	r.since, r.snapshot = nil, map[entryID]bool{}
	if r.known == nil {
		r.known = map[entryID]entryMark{}
	} else if reconnected || r.options.SkipUnchanged {
		return false
	}
	for id, mark := range r.known { // a gap promises the caller all keys
		r.known[id] = entryMark{version: mark.version, owner: mark.owner}
	}
	r.unsynced = true
	return true
}

// endSnapshot returns a deletion for each known key that the snapshot lacks, sorted by key, and synced if the caller waits for it.
func (r *stateReader) endSnapshot(synced Event) (events []Event) {
	for id, last := range r.known {
		if r.snapshot == nil || r.snapshot[id] {
			continue
		}
		if delete(r.known, id); !r.mute {
			events = append(events, Event{Kind: EventDel, Change: Change{Value: Value{Key: id.key, Owner: last.owner, Version: last.version, Deleted: true}}})
		}
	}
	slices.SortFunc(events, func(x, y Event) int {
		return cmp.Or(cmp.Compare(x.Value.Key, y.Value.Key), cmp.Compare(x.Value.Owner, y.Value.Owner))
	})
	if r.unsynced {
		events = append(events, synced)
	}
	r.snapshot, r.mute, r.unsynced = nil, false, false
	return events
}
