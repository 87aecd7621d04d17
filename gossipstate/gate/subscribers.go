// This file holds the slots of subscribers: admitted peers that listen to a topic, but are not nodes. They have a pool of their own,
// so that readers, whom anyone can start, cannot take the place of an invited subscriber.

package gate

import (
	"context"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate/internal/readers"
)

// AddSubscriber exempts the connections of p from the host's limit of peers. It closes those for which there is no slot, so that nodes
// can still connect. It does nothing unless p is admitted, or if the replica has no slots at all. It reports whether it
// closes any.
func (g *Gate) AddSubscriber(p peer.ID) (refused bool) {
	a := g.attached.Load()
	if !a.holdsState || a.Subscribers.Max() == 0 || !g.Admits(p) {
		return false
	}
	a.freeClosedSubscribers()
	for _, c := range a.Host.Network().ConnsToPeer(p) {
		if _, refusal := a.Subscribers.Add(c, false); refusal != nil && refusal != readers.LimitStreams {
			g.noteRefusedReader(a.Subscribers, c, refusal)
			g.spawn(func(context.Context) { conns.Close(a.Host, c, network.ConnResourceLimitExceeded) })
			refused = true
		}
	}
	return refused
}

// RemoveSubscriber frees the slots of a peer that has turned out to be a node.
func (g *Gate) RemoveSubscriber(p peer.ID) {
	if a := g.attached.Load(); a.holdsState {
		a.Subscribers.Remove(func(s *readers.Slot) bool { return s.Conn.RemotePeer() == p })
	}
}

func (a *attachment) freeClosedSubscribers() {
	a.Subscribers.Remove(func(s *readers.Slot) bool { return s.Conn.IsClosed() })
}
