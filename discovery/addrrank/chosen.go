// This file reads the address that a node has chosen for itself, and orders its multiaddrs accordingly.

package addrrank

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	ma "github.com/multiformats/go-multiaddr"
)

// NoAddress is the published choice of a node that has no usable address.
const NoAddress = "none"

// maxPublished is the size limit of the key node.ip, in bytes.
const maxPublished = 64

// Chosen returns a node's address, followed by at most one of the other IP family. published is the value of its key
// node.ip. If that names none of the advertised addresses, as in a description stored before release 0.4, the result is a guess that is
// the same on every node.
func Chosen(advertised []ma.Multiaddr, published string) []netip.Addr {
	if published == NoAddress {
		return nil
	}
	if len(published) > maxPublished {
		published = ""
	}
	all := IPs(advertised)
	var chosen []netip.Addr
	for text := range strings.FieldsSeq(published) {
		if ip, _ := netip.ParseAddr(text); slices.Contains(all, ip) {
			chosen = append(chosen, ip)
		}
	}
	if len(chosen) == 0 {
		chosen = all
	}
	chosen = slices.CompactFunc(chosen, func(a, b netip.Addr) bool { return a.Is4() == b.Is4() })
	return chosen[:min(len(chosen), 2)]
}

// IPs returns the distinct IP addresses of a node, IPv4 first and probable bridges last in each family. It omits those
// of relays, and loopback addresses unless there are no others.
func IPs(advertised []ma.Multiaddr) (ips []netip.Addr) {
	for _, a := range advertised {
		if ip := ipOf(a); ip.IsGlobalUnicast() || ip.IsLoopback() {
			ips = append(ips, ip)
		}
	}
	if slices.ContainsFunc(ips, netip.Addr.IsGlobalUnicast) {
		ips = slices.DeleteFunc(ips, netip.Addr.IsLoopback)
	}
	slices.SortFunc(ips, func(a, b netip.Addr) int {
		return cmp.Or(a.BitLen()-b.BitLen(), classOf(a)-classOf(b), a.Compare(b))
	})
	return slices.Compact(ips)
}

// ChosenFirst returns at most n of a node's addresses: those at its chosen IP addresses, and then the Best others.
func ChosenFirst(advertised []ma.Multiaddr, chosen []netip.Addr, n int) (first []ma.Multiaddr) {
	for _, ip := range chosen {
		first = append(first, ma.FilterAddrs(advertised, func(a ma.Multiaddr) bool { return ipOf(a) == ip })...)
	}
	if len(first) >= n {
		return first[:n]
	}
	others := ma.FilterAddrs(advertised, func(a ma.Multiaddr) bool { return !slices.Contains(chosen, ipOf(a)) })
	slices.SortStableFunc(others, func(a, b ma.Multiaddr) int { return classOf(ipOf(a)) - classOf(ipOf(b)) })
	return append(first, Best(others, n-len(first))...)
}

// MachineLocal reports whether a is on loopback or looks like one of Docker's bridges.
func MachineLocal(a ma.Multiaddr) bool { return classOf(ipOf(a)) >= classDocker }

// The classes of addresses, best first.
const (
	classPrivate = iota
	classPublic  // may be that of a NAT that forwards only the node's own port; also names and relays
	classBridge
	classDocker
	classLoopback
)

// dockerRange holds Docker's default networks.
var dockerRange = netip.MustParsePrefix("172.16.0.0/12")

func classOf(ip netip.Addr) int {
	switch {
	case ip.IsLoopback():
		return classLoopback
	case ProbableBridge(ip) && dockerRange.Contains(ip):
		return classDocker
	case ProbableBridge(ip):
		return classBridge
	case ip.IsPrivate():
		return classPrivate
	}
	return classPublic
}
