package client

import (
	"cmp"
	"context"
	"encoding/json"
	"iter"
	"net/http"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/node/internal/apiclient"
)

// Entry is a key with its value.
type Entry struct {
	Key     string    `json:"key"`
	Value   []byte    `json:"value"`
	Version uint64    `json:"version,string"` // concurrent writes can have the same one
	ETag    string    `json:"etag"`           // names this write, for WriteOptions.IfMatch
	Owner   string    `json:"owner"`          // peer ID; several owners can each have a key that begins with ~/
	Expires time.Time `json:"expires"`        // zero: never
}

// WriteOptions are the options of a write. The zero value writes unconditionally and for ever, and does not wait.
type WriteOptions struct {
	TTL time.Duration // of the values that are set; at least 1 s
	// IfVersion is the version that the key must have in the node's own copy, or 0 if it must be absent. Otherwise the
	// write fails with the code version-conflict. A Batch has its own conditions instead.
	IfVersion *uint64
	// IfMatch, unless empty, is the Entry.ETag of the write that the key must hold. Unlike IfVersion, which it excludes, it
	// also fails if a concurrent write with the same version has won.
	IfMatch string
	// Wait is the number of other live holders of the topic that must receive the write, or "all". After 10 s the call
	// fails with the code not-seen, but the write is kept.
	Wait string
}

// Get returns the entry of a key, or an error with the code not-found.
func (c *Client) Get(ctx context.Context, key string) (Entry, error) {
	return c.callKey(ctx, http.MethodGet, key, nil, WriteOptions{})
}

// Set writes a key, and returns its new entry.
func (c *Client) Set(ctx context.Context, key string, value []byte, o WriteOptions) (Entry, error) {
	return c.callKey(ctx, http.MethodPut, key, value, o)
}

// Delete deletes a key, or returns an error with the code not-found.
func (c *Client) Delete(ctx context.Context, key string, o WriteOptions) error {
	o.TTL = 0
	_, err := c.callKey(ctx, http.MethodDelete, key, nil, o)
	return err
}

func (c *Client) callKey(ctx context.Context, method, key string, value []byte, o WriteOptions) (e Entry, err error) {
	err = c.call(ctx, request{
		method: method, path: apiclient.KeyPath("/v1/state/", key), body: value, ifVersion: o.IfVersion, ifMatch: o.IfMatch,
		query: c.params("ttl", apiclient.DurationParam(o.TTL), "wait", o.Wait),
	}, &e)
	return e, err
}

// List returns the entries whose keys begin with prefix, sorted by key. It sees all of a batch or none.
func (c *Client) List(ctx context.Context, prefix string) ([]Entry, error) {
	var entries []Entry
	collect := func(change Change, _ error) bool {
		if change.Kind == Put {
			entries = append(entries, change.Entry)
		}
		return change.Kind != Synced
	}
	err := c.once(c.keyStream(ctx, prefix, collect))
	if err = cmp.Or(err, ctx.Err()); err != nil {
		return nil, err
	}
	return entries, nil
}

// Kind is the kind of a [Change] or an [Event]. More kinds may be added.
type Kind string

// The kinds of a [Change].
const (
	Put     Kind = "put"    // the key has a value
	Deleted Kind = "del"    // the key was deleted, or has expired
	Synced  Kind = "synced" // all existing keys have been yielded
)

// Change is an item of [Client.Watch].
type Change struct {
	Kind  Kind           `json:"-"`
	Entry `json:"value"` // zero for Synced
}

// Watch yields Put for each key that begins with prefix, then Synced, and then every change. A loop that falls too far
// behind gets all keys again, the deletions that it has missed, and another Synced. The watch keeps a hash of each key.
// After a restart of the node, it continues only once the node is current.
func (c *Client) Watch(ctx context.Context, prefix string) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) { follow(ctx, c, yield, c.keyStream(ctx, prefix, yield)) }
}

// keyStream returns a function that continues one watch of keys on a new connection.
func (c *Client) keyStream(
	ctx context.Context, prefix string, yield func(Change, error) bool,
) func(*apiclient.Conn) error {
	options := apiclient.StateOptions{Prefix: prefix, Initial: true, AwaitCurrent: c.cfg.RequireCurrent, UserKeys: c.cfg.UserKeys}
	watch := apiclient.NewStateWatch(c.cfg.Topic, options, true)
	read := func(e apiclient.Event) (changes []Change, err error) {
		v := Change{Kind: Kind(e.Name)}
		if err := json.Unmarshal(e.Data, &v); err != nil {
			return nil, err
		}
		deleted, report := watch.Take(e, apiclient.Entry{Key: v.Key, Owner: v.Owner, Version: v.Version, Value: v.Value})
		for _, d := range deleted {
			changes = append(changes, Change{Deleted, Entry{Key: d.Key, Owner: d.Owner, Version: d.Version}})
		}
		if report && slices.Contains([]Kind{Put, Deleted, Synced}, v.Kind) {
			changes = append(changes, v)
		}
		return changes, nil
	}
	return func(conn *apiclient.Conn) error { return apiclient.Relay(watch.Open(ctx, conn), read, yield) }
}
