// This file decides under which addresses an instance is listed.

package service

import (
	"net/netip"
	"slices"
)

// offeredBy returns e as it is listed for n. An instance without an address fails, whatever its check reports.
func (e Entry) offeredBy(n *Node) Entry {
	if e.Address == "" && len(n.Addrs) == 0 {
		e.Failing = true
		e.Output = "the node advertises no IP address; give the node or the instance an address"
	}
	return e
}

// instanceIPs returns the value of Instance.IPs.
func instanceIPs(e Entry, n *Node) []netip.Addr {
	if ip, err := netip.ParseAddr(e.Address); err == nil {
		return []netip.Addr{ip.Unmap()}
	}
	if e.Address != "" || len(n.Addrs) == 0 {
		return nil
	}
	first := n.Addrs[0]
	other := slices.IndexFunc(n.Addrs, func(ip netip.Addr) bool { return ip.Is4() != first.Is4() })
	if e.DualStack && other >= 0 {
		return []netip.Addr{first, n.Addrs[other]}
	}
	return []netip.Addr{first}
}
