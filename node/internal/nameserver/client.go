// This file decides how large a client's response may be, and what it gets if not all records fit.

package nameserver

import (
	"hash/maphash"
	"net/netip"

	"github.com/miekg/dns"
)

// Sizes of UDP responses, in bytes.
const (
	safeUDPSize  = 1232  // IPv6's minimum MTU without the headers, so that no response is fragmented
	glibcUDPSize = 1200  // what glibc offers
	maxUDPSize   = 65507 // the largest payload over IPv4
)

// sharedRange is the address space of RFC 6598, which VPNs and container networks use like a private one.
var sharedRange = netip.MustParsePrefix("100.64.0.0/10")

// client is the sender of a query.
type client struct {
	tcp bool
	ip  netip.Addr // only for UDP
}

// size returns the limit of the response. edns may be nil. A public address may be forged, or lose fragments.
func (c client) size(edns *dns.OPT) int {
	switch {
	case c.tcp:
		return dns.MaxMsgSize
	case edns == nil || edns.UDPSize() < dns.MinMsgSize:
		return dns.MinMsgSize
	case c.ip.IsLoopback(), c.ip.IsPrivate(), c.ip.IsLinkLocalUnicast(), sharedRange.Contains(c.ip):
		return min(int(edns.UDPSize()), maxUDPSize)
	}
	return min(int(edns.UDPSize()), safeUDPSize)
}

// retriesOverTCP reports whether the query looks like that of a client that repeats it over TCP if the response is
// marked as truncated. HAProxy discards such a response instead, and then has no server at all.
func (c client) retriesOverTCP(edns *dns.OPT) bool {
	switch {
	case c.tcp:
		return false
	case edns == nil: // nginx and most stub resolvers; HAProxy always uses EDNS
		return true
	case edns.Do(): // recursive resolvers, such as Unbound
		return true
	}
	return edns.UDPSize() == safeUDPSize || edns.UDPSize() == glibcUDPSize // Go, dig, dnsmasq; glibc
}

// subset returns the number that selects the client's instances if not all fit. It stays the same, because a proxy
// replaces its servers whenever the answer changes, and differs between clients and nodes to spread their load.
func (c client) subset(seed maphash.Seed) uint64 { return maphash.Comparable(seed, c.ip) }
