// Package addrrank selects the addresses of a peer that may be dialled, and those that are most likely to reach it. A host with
// containers has an address on each of their bridges, and these must not push its real address out of a bounded list.
//
// The package serves the other packages of this module. Its functions are safe for concurrent use, and do not modify their arguments.
//
// Not a supported API: it may change in any release.
package addrrank

import (
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	ma "github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
)

// Best returns addrs if there are at most n, and otherwise the best n, best first.
//
// IP addresses that this machine has too come last, except for those for browsers. Any other IP address may be the only reachable one,
// so none gets a second place before each has one, and private ranges take turns. Within a range, addresses on one of this machine's
// subnets come first and probable bridges last. Ties keep their order.
func Best(addrs []ma.Multiaddr, n int) []ma.Multiaddr {
	if len(addrs) <= n {
		return addrs
	}
	return sorted(addrs, localPrefixes())[:n]
}

// Trim is like Best, but also keeps all further addresses that are not probable bridges.
func Trim(addrs []ma.Multiaddr, n int) []ma.Multiaddr {
	onBridge := func(a ma.Multiaddr) bool { return ProbableBridge(ipOf(a)) }
	if len(addrs) <= n || !slices.ContainsFunc(addrs, onBridge) {
		return addrs
	}
	addrs = sorted(addrs, localPrefixes())
	return append(addrs[:n], slices.DeleteFunc(addrs[n:], onBridge)...)
}

// ProbableBridge reports whether ip is private and ends in 1, as the addresses do that Docker, Podman, libvirt and CNI give to bridges.
func ProbableBridge(ip netip.Addr) bool { return ip.IsPrivate() && ip.As16()[15] == 1 }

// bridgePenalty makes further bridges of a range follow both transports of the other IP addresses.
const bridgePenalty = 2

// sorted returns addrs in the order of Best, for a machine with the given interface addresses.
func sorted(addrs []ma.Multiaddr, local []netip.Prefix) []ma.Multiaddr {
	type slot struct {
		addr                 ma.Multiaddr
		browser, own, bridge int // 0 or 1
		rank                 [4]int
	}
	slots := make([]slot, len(addrs))
	for i, a := range addrs {
		ip := ipOf(a)
		own := slices.ContainsFunc(local, func(p netip.Prefix) bool { return p.Addr() == ip })
		routed := !slices.ContainsFunc(local, func(p netip.Prefix) bool { return p.Contains(ip) })
		s := slot{addr: a, browser: number(BrowserTransport(a) != ""), own: number(own), bridge: number(ProbableBridge(ip))}
		s.rank = [4]int{s.browser, s.own, number(routed), s.bridge}
		slots[i] = s
	}
	byRank := func(a, b slot) int { return slices.Compare(a.rank[:], b.rank[:]) }
	slices.SortStableFunc(slots, byRank)
	ofHost, ofRange, firstHost := map[string]int{}, map[string]int{}, map[string]string{}
	for i, s := range slots {
		host, within := hostAndRange(s.addr)
		if ofRange[within] == 0 {
			firstHost[within] = host
		}
		slots[i].rank = [4]int{s.browser, s.own, ofHost[host] + bridgePenalty*s.bridge*number(firstHost[within] != host), ofRange[within]}
		ofHost[host]++
		ofRange[within]++
	}
	slices.SortStableFunc(slots, byRank)
	out := make([]ma.Multiaddr, len(slots))
	for i, s := range slots {
		out[i] = s.addr
	}
	return out
}

// hostAndRange returns the IP address or name of a, and its private IPv4 range. Any other host is a range of its own.
func hostAndRange(a ma.Multiaddr) (host, within string) {
	if len(a) == 0 {
		return "", ""
	}
	if host = a[0].Value(); !manet.IsPrivateAddr(a) {
		return host, host
	}
	within, _, _ = strings.Cut(host, ".")
	return host, within
}

// ipOf returns the peer's IP address in a, or the zero Addr if a has a name or leads through a relay.
func ipOf(a ma.Multiaddr) netip.Addr {
	if _, err := a.ValueForProtocol(ma.P_CIRCUIT); err == nil {
		return netip.Addr{}
	}
	raw, _ := manet.ToIP(a)
	ip, _ := netip.AddrFromSlice(raw)
	return ip.Unmap()
}

func number(b bool) int {
	if b {
		return 1
	}
	return 0
}

// interfacesTTL is how long the machine's addresses are cached (guess).
const interfacesTTL = 2 * time.Second

type interfaces struct {
	prefixes []netip.Prefix
	at       time.Time
}

var cached atomic.Pointer[interfaces]

// localPrefixes returns the machine's addresses with their prefix lengths. Loopback is left out: it reaches a peer on the same machine.
func localPrefixes() []netip.Prefix {
	if c := cached.Load(); c != nil && time.Since(c.at).Abs() < interfacesTTL {
		return c.prefixes
	}
	c := &interfaces{at: time.Now()}
	addrs, _ := net.InterfaceAddrs() // without them, the other rules still apply
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil && !p.Addr().IsLoopback() {
			c.prefixes = append(c.prefixes, p)
		}
	}
	cached.Store(c)
	return c.prefixes
}
