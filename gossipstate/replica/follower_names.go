// This file lets a follower redial its nodes by their DNS names.

package replica

import (
	"context"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	madns "github.com/multiformats/go-multiaddr-dns"
)

// Both are guesses.
const (
	maxNamed = 256 // dialled peers whose DNS names are kept until it is known whether they are nodes
	maxNames = 8   // addresses with a DNS name, for each peer
)

// dialledNames records the DNS names under which the host has dialled peers. Identify replaces them in the peerstore
// with the addresses that the peer has at that moment.
type dialledNames struct {
	network.NotifyBundle
	byPeer addrCache
}

// addrCache hides the generic type of an LRU cache, whose methods every importing package would otherwise compile again.
type addrCache interface {
	Add(peer.ID, []multiaddr.Multiaddr) bool
	Get(peer.ID) ([]multiaddr.Multiaddr, bool)
}

// watchDials starts to record the names. Pass the result to StopNotify to end that.
func watchDials(h host.Host) *dialledNames {
	d := &dialledNames{}
	d.byPeer, _ = lru.New[peer.ID, []multiaddr.Multiaddr](maxNamed) // fails only for a size below 1
	d.ConnectedF = func(_ network.Network, c network.Conn) {
		names := namesAmong(h.Peerstore().Addrs(c.RemotePeer()))
		if c.Stat().Direction == network.DirOutbound && len(names) > 0 {
			d.byPeer.Add(c.RemotePeer(), names)
		}
	}
	h.Network().Notify(d)
	return d
}

func namesAmong(addrs []multiaddr.Multiaddr) []multiaddr.Multiaddr {
	names := multiaddr.FilterAddrs(addrs, madns.Matches)
	return names[:min(len(names), maxNames)]
}

// of returns the names under which p was dialled. d may be nil.
func (d *dialledNames) of(p peer.ID) (names []multiaddr.Multiaddr) {
	if d != nil {
		names, _ = d.byPeer.Get(p)
	}
	return names
}

// hostResolves is a resolver that leaves names to the host, whose resolver the application has chosen.
type hostResolves struct{}

func (hostResolves) ResolveDNSAddr(_ context.Context, _ peer.ID, a multiaddr.Multiaddr, _, _ int) ([]multiaddr.Multiaddr, error) {
	return []multiaddr.Multiaddr{a}, nil
}

func (hostResolves) ResolveDNSComponent(_ context.Context, a multiaddr.Multiaddr, _ int) ([]multiaddr.Multiaddr, error) {
	return []multiaddr.Multiaddr{a}, nil
}
