// Package addrs classifies multiaddrs, connections and protocol ids for package node and its internal packages.
package addrs

import (
	"cmp"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/discovery/addrrank"
	"github.com/p2pnode/p2pnode/discovery/conns"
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

// IsNode reports whether p has announced that it is a node of the named network. Unlike a follower, a node takes beats.
func IsNode(h host.Host, p peer.ID, network string) bool {
	id, _ := h.Peerstore().FirstSupportedProtocol(p, protocol.ID(ProtocolPrefix+network+"/beat/1.0.0")) // none if p is unknown
	return id != ""
}

// PeersExceptReaders returns the connected peers on which a node may rely.
func PeersExceptReaders(h host.Host) []peer.ID {
	return slices.DeleteFunc(h.Network().Peers(), func(p peer.ID) bool {
		return conns.Held(h, p).Has(conns.Reader)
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

// browserTransport matches the transports that a node can listen on for browsers.
var browserTransport = regexp.MustCompile(`^/tcp/\d+/(ws|wss|tls/ws|tls/sni/[^/]+/ws)$|^/udp/\d+/(quic-v1/webtransport|webrtc-direct)$`)

// Listenable reports whether m, the part of a multiaddr after the host, is a transport for nodes or for browsers.
func Listenable(m multiaddr.Multiaddr) bool {
	return KnownTransport(m) || browserTransport.MatchString(m.String())
}

// ForBrowsers reports whether addr uses a transport that only browsers and other clients dial.
func ForBrowsers(addr multiaddr.Multiaddr) bool { return addrrank.BrowserTransport(addr) != "" }

// IsSecureWebSocket reports whether addr uses WebSocket over TLS.
func IsSecureWebSocket(addr multiaddr.Multiaddr) bool {
	return slices.ContainsFunc(addr, func(c multiaddr.Component) bool { return c.Code() == multiaddr.P_WSS || c.Code() == multiaddr.P_TLS })
}

// Canonical returns addr with /tls/ws in place of /wss, as libp2p reports it, and without certificate hashes, which change over time.
func Canonical(addr multiaddr.Multiaddr) (canonical multiaddr.Multiaddr) {
	for _, c := range addr {
		switch c.Code() {
		case multiaddr.P_CERTHASH:
		case multiaddr.P_WSS:
			canonical = append(canonical, multiaddr.StringCast("/tls/ws")...)
		default:
			canonical = append(canonical, c)
		}
	}
	return canonical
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

// Transport names the transport of a connection to addr.
func Transport(addr multiaddr.Multiaddr) string {
	if name := addrrank.BrowserTransport(addr); name != "" {
		return name
	}
	if _, err := addr.ValueForProtocol(multiaddr.P_QUIC_V1); err == nil {
		return "quic-v1"
	}
	if _, err := addr.ValueForProtocol(multiaddr.P_UDP); err == nil {
		return "webrtc-direct" // libp2p gives the remote address of an inbound connection only up to the port
	}
	return "tcp"
}

// RelayOf returns the relay in a circuit address, or "" for a direct address.
func RelayOf(addr multiaddr.Multiaddr) (relay peer.ID) {
	if _, err := addr.ValueForProtocol(multiaddr.P_CIRCUIT); err != nil {
		return ""
	}
	through, _ := multiaddr.SplitFunc(addr, func(c multiaddr.Component) bool { return c.Protocol().Code == multiaddr.P_CIRCUIT })
	_, relay = peer.SplitAddr(through)
	return relay
}

// ExpandHosts replaces each HOST[:PORT] in addrs with its multiaddrs. :PORT stands for all interfaces. Anything else is left for
// Config.Validate.
func ExpandHosts(addrs []string) []string {
	all := addrs[:0:0]
	for _, addr := range addrs {
		expanded := bootstrap.ExpandHost(addr)
		if expanded == nil && strings.HasPrefix(addr, ":") {
			expanded = append(bootstrap.ExpandHost("0.0.0.0"+addr), bootstrap.ExpandHost("[::]"+addr)...)
		}
		if expanded == nil {
			expanded = []string{addr}
		}
		for _, e := range expanded {
			if e != addr { // a name cannot be listened on
				e = strings.Replace(e, "/dns/localhost/", "/ip4/127.0.0.1/", 1)
			}
			all = append(all, e)
		}
	}
	return all
}
