package node

import (
	"net/netip"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
)

const (
	maxSightings = 32        // the latest
	sightingFor  = time.Hour // how long one counts: routers forget a mapping that nothing uses within minutes (guess)
)

// Sighting is where a peer saw a connection of this node come from.
type Sighting struct {
	Addr multiaddr.Multiaddr // of the Internet, with its transport
	By   peer.ID
	At   time.Time

	from     netip.Addr // the peer's address
	outbound bool       // this node connected
}

// sightings are the latest by each address of a peer and transport, the newest last.
type sightings []Sighting

// add notes that the peer of conn saw this host at addr.
func (s *sightings) add(addr multiaddr.Multiaddr, conn network.Conn, at time.Time) {
	from, ok := ipOf(conn.RemoteMultiaddr())
	if !ok || !manet.IsPublicAddr(addr) || isCircuit(conn.RemoteMultiaddr()) || !knownTransport(addr[1:]) {
		return
	}
	*s = slices.DeleteFunc(*s, func(old Sighting) bool {
		return old.from == from && isTCP(old.Addr) == isTCP(addr) || at.Sub(old.At) >= sightingFor
	})
	*s = append(*s, Sighting{Addr: addr, By: conn.RemotePeer(), At: at, from: from, outbound: conn.Stat().Direction == network.DirOutbound})
	*s = (*s)[max(0, len(*s)-maxSightings):]
}

// addrs are the addresses seen, each once, the newest first.
func (s sightings) addrs() (addrs []multiaddr.Multiaddr) {
	for _, seen := range slices.Backward(s) {
		if !slices.ContainsFunc(addrs, seen.Addr.Equal) {
			addrs = append(addrs, seen.Addr)
		}
	}
	return addrs
}

// How a router maps the ports of this node. Source: RFC 4787, 4.1.
const (
	NATSame   = "same"   // one mapping for every destination: holes can be punched
	NATVaries = "varies" // another for each: others cannot know where to knock
)

// kind is how the router maps TCP or UDP: NATSame, NATVaries, or "" before two hosts at different addresses have seen it at one
// IP address. Those at different ones say nothing of each other: the router may have got another meanwhile.
func (s sightings) kind(tcp bool) string {
	first := map[string]multiaddr.Multiaddr{} // by IP address
	kind := ""
	for _, seen := range s {
		ip := seen.Addr[0].Value()
		switch {
		case !seen.outbound || isTCP(seen.Addr) != tcp:
		case first[ip] == nil:
			first[ip] = seen.Addr
		case !first[ip].Equal(seen.Addr):
			return NATVaries
		default:
			kind = NATSame
		}
	}
	return kind
}

func isTCP(addr multiaddr.Multiaddr) bool {
	_, err := addr.ValueForProtocol(multiaddr.P_TCP)
	return err == nil
}
