package group

import "github.com/libp2p/go-libp2p/core/peer"

// StoreFile is the name of a voter's store.
const StoreFile = storeFile

// Suspect makes g believe that the failure detector suspects p, until it next reads the member list.
func (g *Group) Suspect(p peer.ID) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.members[p] = member{status: "suspect"}
}
