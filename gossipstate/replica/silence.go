// This file tells package silence which connections it may replace.

package replica

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/probe"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/silence"
)

func (r *Replica) newSilenceMonitor() *silence.Monitor {
	return silence.New(silence.Config{
		Prober: &probe.Prober{Host: r.bare, Rule: r.prober.Rule}, // a relay is not a member
		Conns:  r.replaceableConns, IsNode: r.isNode, Silent: r.cfg.Silent, Log: r.log,
	})
}

// isNode reports whether p has announced that it is a node of this network, and not only a follower.
func (r *Replica) isNode(p peer.ID) bool { return r.speaks(p, r.beatProtocol()) }

// replaceableConns returns the connections on which this node depends. Readers look after their own. On an application's host,
// there are none unless it has consented, and then only those to nodes and to their relays count.
func (r *Replica) replaceableConns() []network.Conn {
	if !r.cfg.OwnsHost && !r.cfg.ReplaceSilent {
		return nil
	}
	conns := r.bare.Network().Conns()
	if r.cfg.OwnsHost {
		return slices.DeleteFunc(conns, r.gate.HasSlot)
	}
	used := map[peer.ID]bool{}
	for _, c := range conns {
		if !r.isNode(c.RemotePeer()) {
			continue
		}
		used[c.RemotePeer()] = true
		if relay, err := c.RemoteMultiaddr().ValueForProtocol(multiaddr.P_P2P); err == nil {
			id, _ := peer.Decode(relay) // the multiaddr has checked it
			used[id] = true
		}
	}
	return slices.DeleteFunc(conns, func(c network.Conn) bool { return !used[c.RemotePeer()] })
}
