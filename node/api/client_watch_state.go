package api

// This file holds the client's watch of the state.

import (
	"bytes"
	"context"
	"iter"

	"github.com/p2pnode/p2pnode/node/internal/apiclient"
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
	// AwaitCurrent delays the first event until the node has been current on the topic since it started. Set it if the caller
	// keeps values from an earlier watch: after a crash, the node may have older ones.
	AwaitCurrent bool
	// UserKeys leaves out the keys in which p2pnode keeps its jobs, unless Prefix begins with work/.
	UserKeys bool
}

// WatchState yields the changes of the topic in order, until ctx ends or the caller stops. An error ends the sequence. The end
// of ctx yields no error. EventSynced is yielded once before the changes, and again after each EventGap and the snapshot that
// follows it. The loop body may call any method of the client.
//
// After WithReconnect, a restart of the node yields one event without an ID for each key that was set or deleted meanwhile. For
// that, and for SkipUnchanged, the watch reads all its keys at the start and keeps a hash of each. These events wait until
// the node is current, so they never bring back what it had stored before a crash.
func (c *Client) WatchState(ctx context.Context, o WatchOptions) iter.Seq2[Event, error] {
	return watchStream(ctx, c, func() streamReader[Event] { return newStateReader(c.topic, o, c.reconnect != nil) })
}

// stateReader reads the changes of keys.
type stateReader struct{ watch *apiclient.StateWatch }

func newStateReader(topic string, o WatchOptions, compares bool) *stateReader {
	return &stateReader{apiclient.NewStateWatch(topic, apiclient.StateOptions(o), compares)}
}

func (r *stateReader) open(ctx context.Context, c *Client) iter.Seq2[rawEvent, error] {
	return r.watch.Open(ctx, &c.conn)
}

func (r *stateReader) read(raw rawEvent) (events []Event, err error) {
	e, err := stateEvent(raw)
	if err != nil {
		return nil, err
	}
	v := e.Value
	deleted, report := r.watch.Take(raw, apiclient.Entry{
		Key: v.Key, Owner: v.Owner, Version: uint64(v.Version), Value: v.Value,
		Unchanged: e.Old != nil && !e.Old.Deleted && bytes.Equal(e.Old.Value, v.Value),
	})
	for _, d := range deleted {
		tombstone := Value{Key: d.Key, Owner: d.Owner, Version: Uint64(d.Version), Deleted: true}
		events = append(events, Event{Kind: EventDel, Value: tombstone})
	}
	if report {
		events = append(events, e)
	}
	return events, nil
}
