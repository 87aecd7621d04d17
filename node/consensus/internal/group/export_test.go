package group

import (
	"context"

	"github.com/libp2p/go-libp2p/core/peer"
)

// StoreFile is the name of a voter's store.
const StoreFile = storeFile

// Greet makes g handle the hello of a voter of the given group.
func (g *Group) Greet(ctx context.Context, from peer.ID, group ID) error {
	return g.do(ctx, func(s *supervisor) error { s.greet(from, hello{Group: group, Store: 1}); return nil })
}

// Suspect makes g believe that the failure detector suspects p, until it next reads the member list.
func (g *Group) Suspect(p peer.ID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.members[p] = member{status: "suspect"}
}
