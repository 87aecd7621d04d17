// This file chooses the IP addresses under which a node's instances are listed.

package live

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/bootstrap/addrrank"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
)

func nodeOf(m replica.MemberInfo) *service.Node {
	return &service.Node{ID: m.ID.String(), Name: m.Name, Status: m.Status, Self: m.Self, Addrs: rankedIPs(m.Addrs), Tags: m.Tags}
}

// rankedIPs returns a node's own IP addresses, IPv4 first and in the same order on every node. It has loopback ones only if there are
// no others.
func rankedIPs(addrs []multiaddr.Multiaddr) (ips []netip.Addr) {
	for _, a := range addrs {
		if _, err := a.ValueForProtocol(multiaddr.P_CIRCUIT); err == nil {
			continue
		}
		raw, _ := manet.ToIP(a) // a name has none
		if ip, _ := netip.AddrFromSlice(raw); ip.IsGlobalUnicast() || ip.IsLoopback() {
			ips = append(ips, ip.Unmap())
		}
	}
	if slices.ContainsFunc(ips, netip.Addr.IsGlobalUnicast) {
		ips = slices.DeleteFunc(ips, netip.Addr.IsLoopback)
	}
	slices.SortFunc(ips, func(a, b netip.Addr) int { return cmp.Or(a.BitLen()-b.BitLen(), rank(a)-rank(b), a.Compare(b)) })
	return slices.Compact(ips)
}

// dockerRange holds Docker's default networks.
var dockerRange = netip.MustParsePrefix("172.16.0.0/12")

// rank is lower for better addresses. A private one comes before a public one, which may be that of a NAT that forwards only the
// node's own port.
func rank(ip netip.Addr) int {
	switch {
	case addrrank.ProbableBridge(ip) && dockerRange.Contains(ip):
		return 3
	case addrrank.ProbableBridge(ip):
		return 2
	case !ip.IsPrivate():
		return 1
	}
	return 0
}
