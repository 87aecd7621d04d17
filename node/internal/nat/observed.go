// This file holds the observed addresses and the NAT mapping behaviour derived from them.

package nat

import (
	"net/netip"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

const (
	maxObservations = 32        // the newest are kept
	observationTTL  = time.Hour // NATs drop an idle mapping within minutes (guess)
)

// Sighting is an observed address: the source address that a peer saw on a connection with this node.
type Sighting struct {
	Addr multiaddr.Multiaddr // a public address, including the transport
	By   peer.ID
	At   time.Time

	from     netip.Addr // the peer's address
	outbound bool       // this node dialled
}

// observations holds the latest observed address per peer IP address and transport, newest last.
type observations []Sighting

// add records that the remote peer of conn observed this host at addr.
func (s *observations) add(addr multiaddr.Multiaddr, conn network.Conn, at time.Time) {
	from, ok := addrs.IP(conn.RemoteMultiaddr())
	if !ok || !manet.IsPublicAddr(addr) || addrs.IsCircuit(conn.RemoteMultiaddr()) || !addrs.KnownTransport(addr[1:]) {
		return
	}
	*s = slices.DeleteFunc(*s, func(old Sighting) bool {
		return old.from == from && addrs.IsTCP(old.Addr) == addrs.IsTCP(addr) || at.Sub(old.At) >= observationTTL
	})
	*s = append(*s, Sighting{Addr: addr, By: conn.RemotePeer(), At: at, from: from, outbound: conn.Stat().Direction == network.DirOutbound})
	*s = (*s)[max(0, len(*s)-maxObservations):]
}

// addrs returns the distinct observed addresses, newest first.
func (s observations) addrs() (addrs []multiaddr.Multiaddr) {
	for _, seen := range slices.Backward(s) {
		if !slices.ContainsFunc(addrs, seen.Addr.Equal) {
			addrs = append(addrs, seen.Addr)
		}
	}
	return addrs
}

// hasIP reports whether the IP address of addr has been observed.
func (s observations) hasIP(addr multiaddr.Multiaddr) bool {
	return len(addr) > 0 && slices.ContainsFunc(s, func(seen Sighting) bool { return seen.Addr[0].Equal(&addr[0]) })
}

// dropContradicted drops the observations from before since whose IP address no later one confirms. It keeps those of an IP version
// that has not been observed since.
func (s *observations) dropContradicted(since time.Time) {
	later := slices.DeleteFunc(slices.Clone(*s), func(seen Sighting) bool { return seen.At.Before(since) })
	*s = slices.DeleteFunc(*s, func(old Sighting) bool {
		return !later.hasIP(old.Addr) && slices.ContainsFunc(later, func(seen Sighting) bool { return seen.Addr[0].Code() == old.Addr[0].Code() })
	})
}

// NAT mapping behaviours. Source: RFC 4787, section 4.1.
const (
	MappingSame   = "same"   // endpoint-independent: hole punching is possible
	MappingVaries = "varies" // endpoint-dependent: peers cannot predict the port
)

// mapping returns the NAT's mapping behaviour for TCP or UDP. It returns "" until two peers with different addresses have
// observed the same external IP address. Different external addresses are not compared, because the NAT's address may have
// changed in between.
func (s observations) mapping(tcp bool) string {
	first := map[string]multiaddr.Multiaddr{} // by IP address
	kind := ""
	for _, seen := range s {
		ip := seen.Addr[0].Value()
		switch {
		case !seen.outbound || addrs.IsTCP(seen.Addr) != tcp:
		case first[ip] == nil:
			first[ip] = seen.Addr
		case !first[ip].Equal(seen.Addr):
			return MappingVaries
		default:
			kind = MappingSame
		}
	}
	return kind
}

// OuterIP returns the IPv4 address of the NAT in front of this host, as a peer has last observed it. It is the zero value if the host
// is publicly reachable, or no such address was observed.
func (r *Manager) OuterIP() netip.Addr {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.status == network.ReachabilityPublic {
		return netip.Addr{}
	}
	for _, addr := range r.observed.addrs() {
		if ip, _ := addrs.IP(addr); ip.Is4() && !r.cfg.Interfaces.Own(addr, time.Now()) {
			return ip
		}
	}
	return netip.Addr{}
}
