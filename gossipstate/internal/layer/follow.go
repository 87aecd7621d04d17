// Package layer holds what the layers on top of the replicated state have in common.
package layer

import (
	"context"
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// Owner is all that one owner has under a prefix, as of one of its commits.
type Owner struct {
	ID     peer.ID
	Values []replica.Value // live entries, sorted by key; none if the owner has no more, or has been forgotten
}

// Follow yields the owners whose keys under prefix may have changed, sorted by ID. The first batch has every owner that has such keys,
// and may be empty. A slow consumer gets fewer, larger batches; it never gets a partial commit, and never misses the latest state.
//
// When the access list changes, Follow yields all owners again, so that the consumer can ask Replica.Contributes again. An error is the
// last thing yielded: replica.ErrStopped or that of ctx.
func Follow(ctx context.Context, r *replica.Replica, topic *replica.Topic, prefix string) iter.Seq2[[]Owner, error] {
	return func(yield func([]Owner, error) bool) {
		var watchers sync.WaitGroup
		defer watchers.Wait()
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		c := &changes{owners: map[peer.ID]bool{}, wake: make(chan struct{}, 1)}
		watchers.Go(func() { cancel(c.watchKeys(ctx, topic, prefix)) })
		if members, err := r.Topic(gossipstate.Members); err == nil && r.HasAuthorities() {
			watchers.Go(func() { cancel(c.watchAccess(ctx, members)) })
		}
		known := map[peer.ID]bool{} // owners that had values in their last batch
		for {
			select {
			case <-ctx.Done():
				yield(nil, context.Cause(ctx))
				return
			case <-c.wake:
			}
			batch, err := list(ctx, topic, prefix, c.take(known), known)
			if err != nil && ctx.Err() != nil {
				err = context.Cause(ctx)
			}
			if !yield(batch, err) || err != nil {
				return
			}
		}
	}
}

// list reads the given owners, and records in known which of them have values.
func list(ctx context.Context, topic *replica.Topic, prefix string, owners []peer.ID, known map[peer.ID]bool) ([]Owner, error) {
	batch := make([]Owner, 0, len(owners))
	for _, id := range owners {
		values, err := topic.List(ctx, replica.ListOptions{Prefix: prefix, Owner: id})
		if err != nil {
			return nil, err
		}
		if known[id] = true; len(values) == 0 {
			delete(known, id)
		}
		batch = append(batch, Owner{id, values})
	}
	return batch, nil
}

// changes collects the owners that must be read again.
type changes struct {
	wake chan struct{} // holds a token while there is something to read

	mu     sync.Mutex
	owners map[peer.ID]bool
	all    bool // every known owner too
	synced bool // the first snapshot is complete
}

func (c *changes) watchKeys(ctx context.Context, topic *replica.Topic, prefix string) error {
	for e, err := range topic.Watch(ctx, prefix) {
		if err != nil {
			return err
		}
		c.note(func() {
			switch e.Kind {
			case replica.Put, replica.Deleted:
				c.owners[e.New.Owner] = true
			case replica.Lagged: // the snapshot that follows does not name owners that are gone
				c.all = true
			case replica.Synced:
				c.synced = true
			}
		})
	}
	return nil
}

func (c *changes) watchAccess(ctx context.Context, members *replica.Topic) error {
	for _, err := range members.Watch(ctx, gossipstate.AccessPrefix) {
		if err != nil {
			return err
		}
		c.note(func() { c.all = true })
	}
	return nil
}

// note runs change under the lock, and wakes the reader once the first snapshot is complete.
func (c *changes) note(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if change(); !c.synced {
		return
	}
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// take returns the owners to read, sorted, and forgets them.
func (c *changes) take(known map[peer.ID]bool) []peer.ID {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.all {
		maps.Copy(c.owners, known)
	}
	owners := slices.Sorted(maps.Keys(c.owners))
	c.owners, c.all = map[peer.ID]bool{}, false
	return owners
}
