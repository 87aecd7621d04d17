// This file makes the host of a subscription that is given none.

package subscriber

import (
	"slices"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
)

// newHost returns a host that can reach members behind NATs. Hole punching needs the ports of listeners.
func newHost(members []peer.AddrInfo) (host.Host, error) {
	listen := libp2p.NoListenAddrs
	if slices.ContainsFunc(members, isOnAnotherMachine) {
		listen = libp2p.ListenAddrStrings(
			"/ip4/0.0.0.0/tcp/0", "/ip4/0.0.0.0/udp/0/quic-v1", "/ip6/::/tcp/0", "/ip6/::/udp/0/quic-v1")
	}
	return libp2p.New(listen, libp2p.EnableRelay(), libp2p.EnableHolePunching(),
		// After a long outage, black hole detection would block the dials that end it.
		libp2p.UDPBlackHoleSuccessCounter(nil), libp2p.IPv6BlackHoleSuccessCounter(nil))
}

func isOnAnotherMachine(member peer.AddrInfo) bool {
	return slices.ContainsFunc(member.Addrs, func(a multiaddr.Multiaddr) bool { return !manet.IsIPLoopback(a) })
}
