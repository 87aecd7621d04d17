// This file finds the retirements that a watch of the work keys has missed. The keys of a retired owner all go at once, and a few MiB of
// them make the watch lag. The pool must still learn why they went, or it would not preserve the owner's results.

package topics

import (
	"maps"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/worker"
)

// yieldedKeys are the keys that the watches of one pool have yielded. Only the pool's watching goroutine uses them.
type yieldedKeys struct {
	watches int
	keys    map[nonce.ID]map[string]int // by owner, with the number of the watch that last yielded each
}

func (y *yieldedKeys) note(c worker.Change) {
	switch {
	case c.Deleted:
		if delete(y.keys[c.Owner], c.Key); len(y.keys[c.Owner]) == 0 {
			delete(y.keys, c.Owner)
		}
	case y.keys == nil:
		y.keys = map[nonce.ID]map[string]int{c.Owner: {c.Key: y.watches}}
	case y.keys[c.Owner] == nil:
		y.keys[c.Owner] = map[string]int{c.Key: y.watches}
	default:
		y.keys[c.Owner][c.Key] = y.watches
	}
}

// sweep forgets the keys that the snapshot of the current watch lacks. It returns their deletions if their owner is no longer a member.
func (y *yieldedKeys) sweep(members []replica.Member) (retired []worker.Change) {
	isMember := make(map[nonce.ID]bool)
	for _, m := range members {
		if owner, err := replica.OwnerOf(m.ID); err == nil {
			isMember[nonce.ID(owner)] = true
		}
	}
	for owner, keys := range y.keys {
		for _, key := range slices.Sorted(maps.Keys(keys)) {
			if keys[key] == y.watches {
				continue
			}
			c := worker.Change{Owner: owner, Key: key, Deleted: true, Retired: true}
			if y.note(c); !isMember[owner] {
				retired = append(retired, c)
			}
		}
	}
	return retired
}
