package worker

import (
	"context"
	"iter"

	"github.com/p2pnode/p2pnode/nonce"
)

// State is the replicated state in which jobs are stored. Its methods are called concurrently.
type State interface {
	// Put writes this node's own keys in one atomic commit. Deleting a missing key is not an error. Put returns once the commit is
	// durable locally; other nodes may see it later.
	Put(ctx context.Context, writes ...Write) error
	// Watch yields all owners' keys that start with prefix, then a Change with Synced set, and then every change, in order for each
	// owner. It ends when ctx ends, or with an error if changes were missed. The Pool then calls it again and replaces its view with the
	// new snapshot.
	Watch(ctx context.Context, prefix string) iter.Seq2[Change, error]
}

// Write is one key to set or delete.
type Write struct {
	Key         string
	Value       []byte // nil if Delete is set
	Delete      bool
	ContentType string // "" if Delete is set
}

// Change is one key of one owner, as yielded by State.Watch.
type Change struct {
	Owner   nonce.ID
	Key     string
	Value   []byte // nil if Deleted is set
	Deleted bool
	Retired bool // with Deleted: the owner did not delete the key, but was forgotten or lost its membership
	Revoked bool // with Retired: the owner is no longer trusted, so running jobs repeat its cells
	Synced  bool // marks the end of the snapshot; no other field is set

	Outdated bool // only for Pool.Restore: if the network lacks this saved key, it was removed on purpose
}
