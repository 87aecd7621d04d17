// Package addrs classifies multiaddrs, connections and protocol ids for package node and its internal packages.
package addrs

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
)

// ProtocolPrefix starts every protocol id of p2pnode. The network's name follows it.
const ProtocolPrefix = "/p2pnode/"

// SupportsNetwork reports whether p has announced any protocol of the named network.
func SupportsNetwork(h host.Host, p peer.ID, network string) bool {
	protocols, err := h.Peerstore().GetProtocols(p)
	return err == nil && slices.ContainsFunc(protocols, func(id protocol.ID) bool {
		return strings.HasPrefix(string(id), ProtocolPrefix+network+"/")
	})
}

// MustParse parses multiaddrs that are known to be valid, and panics otherwise.
func MustParse(addrs []string) []multiaddr.Multiaddr {
	parsed := make([]multiaddr.Multiaddr, len(addrs))
	for i, s := range addrs {
		parsed[i] = multiaddr.StringCast(s)
	}
	return parsed
}

// IsCircuit reports whether addr goes through a relay.
func IsCircuit(addr multiaddr.Multiaddr) bool {
	_, err := addr.ValueForProtocol(multiaddr.P_CIRCUIT)
	return err == nil
}

// IsTCP reports whether addr uses TCP.
func IsTCP(addr multiaddr.Multiaddr) bool {
	_, err := addr.ValueForProtocol(multiaddr.P_TCP)
	return err == nil
}

// IP returns the IP address that addr starts with. It returns false if addr starts with a DNS name.
func IP(addr multiaddr.Multiaddr) (netip.Addr, bool) {
	ip, err := manet.ToIP(addr)
	if err != nil {
		return netip.Addr{}, false
	}
	parsed, ok := netip.AddrFromSlice(ip)
	return parsed.Unmap(), ok
}

// KnownTransport reports whether m, the part of a multiaddr after the host, is TCP or QUIC v1.
func KnownTransport(m multiaddr.Multiaddr) bool {
	codes := make([]int, len(m))
	for i, c := range m {
		codes[i] = c.Protocol().Code
	}
	return slices.Equal(codes, []int{multiaddr.P_TCP}) ||
		slices.Equal(codes, []int{multiaddr.P_UDP, multiaddr.P_QUIC_V1})
}

// BestConn returns the preferred connection: a direct one, else an unlimited relayed one, else a limited one. Ties go to the
// oldest. conns must not be empty.
func BestConn(conns []network.Conn) network.Conn {
	detour := func(c network.Conn) int {
		switch {
		case c.Stat().Limited:
			return 2
		case IsCircuit(c.RemoteMultiaddr()):
			return 1
		}
		return 0
	}
	return slices.MinFunc(conns, func(a, b network.Conn) int {
		return cmp.Or(cmp.Compare(detour(a), detour(b)), a.Stat().Opened.Compare(b.Stat().Opened))
	})
}
