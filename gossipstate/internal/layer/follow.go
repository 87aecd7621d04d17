// Package layer holds what the layers on top of the replicated state have in common.
package layer

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/borrow"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// Owner is all that one owner has under a prefix, as of one of its commits.
type Owner struct {
	ID     peer.ID
	Values []replica.Value // its live entries by key, which must not be modified; none if it has no more, or has been forgotten
}

// Follow yields the owners whose keys under prefix may have changed, sorted by ID. The first batch has every owner that has such keys,
// and may be empty. A slow consumer gets fewer, larger batches; it never gets a partial commit, and never misses the latest state.
//
// When the access list changes, Follow yields all owners again, so that the consumer can ask Replica.Contributes again. An error is the
// last thing yielded: replica.ErrStopped or that of ctx.
func Follow(ctx context.Context, r *replica.Replica, topic *replica.Topic, prefix string) iter.Seq2[[]Owner, error] {
	return func(yield func([]Owner, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		c, err := newCursor(ctx, r, topic, prefix)
		for err == nil {
			var batch []Owner
			if batch, err = c.read(ctx); err != nil {
				break
			}
			if !yield(batch, nil) {
				return
			}
			err = c.awaitChange(ctx)
		}
		yield(nil, cmp.Or(context.Cause(ctx), err))
	}
}

// cursor is the state of one call of Follow.
type cursor struct {
	topic   *replica.Topic
	prefix  string
	keys    *replica.Tracker
	access  *replica.Tracker
	changed map[peer.ID]bool // the owners to read again
	known   map[peer.ID]bool // the owners that had values in their last batch
}

func newCursor(ctx context.Context, r *replica.Replica, topic *replica.Topic, prefix string) (*cursor, error) {
	members, err := r.Topic(gossipstate.Members)
	if err != nil {
		return nil, err
	}
	c := &cursor{topic: topic, prefix: prefix, changed: map[peer.ID]bool{}, known: map[peer.ID]bool{}}
	if c.keys, err = topic.Track(ctx, prefix); err != nil {
		return nil, err
	}
	c.access, err = members.Track(ctx, gossipstate.AccessPrefix) // any network may become private
	return c, err
}

func (c *cursor) awaitChange(ctx context.Context) (err error) {
	select {
	case <-ctx.Done():
		err = ctx.Err()
	case <-c.keys.Changed():
	case <-c.access.Changed():
		maps.Copy(c.changed, c.known)
		_, err = c.access.Take(ctx) // only empties the queue
	}
	return err
}

// read returns the owners that may have changed since the last call.
func (c *cursor) read(ctx context.Context) ([]Owner, error) {
	events, err := c.keys.Take(ctx)
	if err != nil {
		return nil, err
	}
	for e := range events {
		switch e.Kind {
		case replica.Put, replica.Deleted:
			c.changed[e.New.Owner] = true
		case replica.Lagged: // the snapshot that follows does not name owners that are gone
			maps.Copy(c.changed, c.known)
		}
	}
	batch := make([]Owner, 0, len(c.changed))
	for _, id := range slices.Sorted(maps.Keys(c.changed)) {
		values, err := c.topic.List(borrow.Values(ctx), replica.ListOptions{Prefix: c.prefix, Owner: id})
		if err != nil {
			return nil, err
		}
		if c.known[id] = true; len(values) == 0 {
			delete(c.known, id)
		}
		batch = append(batch, Owner{id, values})
	}
	clear(c.changed)
	return batch, nil
}
