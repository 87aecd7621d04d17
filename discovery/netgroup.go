// This file holds the network groups by which peers are diversified.

package discovery

import (
	"net/netip"

	ma "github.com/multiformats/go-multiaddr"
)

// The prefix lengths that define a group: blocks that one operator obtains as a whole and pays for. Source: Bitcoin
// Core's network groups, after Heilman et al., "Eclipse Attacks on Bitcoin's Peer-to-Peer Network", 2015.
const (
	groupBits4 = 16
	groupBits6 = 32
)

// groupOf returns the network group of addrs: the IP prefix or DNS name of the first address, which for a relayed
// address is the relay's. Identities are free but prefixes are not, so wherever peers compete for slots each group has
// a quota. All addresses with neither a prefix nor a name form the group "".
func groupOf(addrs ...ma.Multiaddr) string {
	if len(addrs) == 0 {
		return ""
	}
	group := ""
	ma.ForEach(addrs[0], func(c ma.Component) bool {
		switch c.Protocol().Code {
		case ma.P_IP4, ma.P_IP6:
			if ip, ok := netip.AddrFromSlice(c.RawValue()); ok {
				group = groupOfIP(ip.Unmap())
			}
			return false
		case ma.P_DNS, ma.P_DNS4, ma.P_DNS6, ma.P_DNSADDR:
			group = c.Value()
			return false
		}
		return true
	})
	return group
}

func groupOfIP(ip netip.Addr) string {
	bits := groupBits6
	if ip.Is4() {
		bits = groupBits4
	}
	prefix, err := ip.WithZone("").Prefix(bits)
	if err != nil {
		panic("discovery: " + err.Error()) // unreachable: the prefix length is valid for the address
	}
	return prefix.String()
}
