// This file keeps a new handler from running for what happened before it existed.

package handler

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

// Both are guesses.
const (
	// catchUpTime is how long after its first sync a node may still lack older parts of a topic.
	catchUpTime = time.Minute
	// transferTime is how long after a member has appeared its older state may still arrive.
	transferTime = 5 * time.Second
)

// newcomer recognizes old events and keys that reach the node only after the handler was created, as they do if the node is ready
// before it finds a peer. That takes a comparison of two clocks, so it applies to each member only until its state has arrived.
type newcomer struct {
	created time.Time // of the handler; zero if it is not new
	replica *replica.Replica
	topic   *replica.Topic

	mu       sync.Mutex
	complete map[peer.ID]time.Time // from when on the node has each member's older state
	ended    time.Time             // the same for all members; zero until then
}

// newcomer returns the filter for a handler that is created now, or else for the one that j describes. j must not be shared yet.
func (h *handler) newcomer(ctx context.Context, topic *replica.Topic, j *journal, create bool) *newcomer {
	if create {
		j.created = time.Now().Truncate(time.Millisecond) // as the times of events and keys
	}
	n := &newcomer{created: j.created, replica: h.o.Replica, topic: topic, complete: map[peer.ID]time.Time{}}
	if synced, _ := n.replica.Synced(ctx); synced && create {
		n.noteMembers(ctx, n.created)
	}
	return n
}

// awaitCatchUp returns true once the node has had time to receive the whole topic, and false if ctx ends first.
func (n *newcomer) awaitCatchUp(ctx context.Context, j *journal) bool {
	select {
	case <-n.replica.FirstSync():
	case <-ctx.Done():
		return false
	}
	if n.created.IsZero() {
		return wait.Sleep(ctx, catchUpTime)
	}
	for range catchUpTime / time.Second {
		if n.noteMembers(ctx, time.Now().Add(transferTime)); !wait.Sleep(ctx, time.Second) {
			return false
		}
	}
	j.settle()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ended = time.Now()
	return true
}

// noteMembers records that the state of the members that are new to it is complete at the given time. It does nothing while the node
// has not synced the topic.
func (n *newcomer) noteMembers(ctx context.Context, at time.Time) {
	members, err := n.replica.Members(ctx)
	if err != nil || n.topic.Contact().State == replica.ContactSyncing {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, m := range members {
		if _, known := n.complete[m.ID]; !known {
			n.complete[m.ID] = at
		}
	}
}

// predates reports whether something that arrived at the given time is older than the handler. written is by the author's clock.
func (n *newcomer) predates(author peer.ID, written, arrived time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	complete := cmp.Or(n.complete[author], n.ended)
	return written.Before(n.created) && (complete.IsZero() || arrived.Before(complete))
}
