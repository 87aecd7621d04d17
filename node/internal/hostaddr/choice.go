// This file holds the rules by which a node chooses its address.

package hostaddr

import (
	"net/netip"
	"slices"
)

// switchFactor is how many times more members another address must serve before it replaces the current one. It keeps
// the choice stable among members that share two networks (guess).
const switchFactor = 2

// choice holds the inputs of one decision.
type choice struct {
	view
	candidates []netip.Addr // advertised and permitted by the setting, in the order of addrrank.IPs
}

// byMembers returns the address that serves the most of the members at the given addresses, or else current if that is
// still a candidate, or else the zero Addr.
func (c choice) byMembers(members []netip.Addr, current netip.Addr) (best netip.Addr) {
	votes := map[netip.Addr]int{}
	for _, member := range members {
		if ip := c.towards(member); ip.IsValid() && !c.owns(member) {
			votes[ip]++
		}
	}
	for _, ip := range c.candidates {
		if votes[ip] > votes[best] {
			best = ip
		}
	}
	if slices.Contains(c.candidates, current) && votes[best] <= switchFactor*votes[current] {
		return current
	}
	return best
}

// byDefault returns the address of the default route, or else the primary address of the first candidate's subnet.
func (c choice) byDefault() netip.Addr {
	for _, to := range []netip.Addr{elsewhere4, elsewhere6} {
		if ip := c.towards(to); ip.IsValid() {
			return ip
		}
	}
	if l, ok := c.find(func(l local) bool { return l.Contains(c.candidates[0]) }); ok {
		return l.Addr()
	}
	return c.candidates[0]
}

// towards returns the candidate on the route to a destination, or the zero Addr.
func (c choice) towards(to netip.Addr) netip.Addr {
	source := c.source(to)
	l, ok := c.find(func(l local) bool { return l.Addr() == source })
	if !ok || l.isContainerBridge() { // a container also reaches the other addresses of its host
		return netip.Addr{}
	}
	if source.Is4() {
		return source
	}
	// libp2p prefers IPv6, but many servers listen only on IPv4.
	if ipv4 := c.otherFamily(source); ipv4.IsValid() {
		return ipv4
	}
	// The kernel prefers the newest IPv6 address, which may be a floating or a temporary one.
	oldest, _ := c.find(func(o local) bool { return o.device == l.device && o.Contains(source) })
	return oldest.Addr()
}

// otherFamily returns the candidate of the other IP family that is on the same interface as ip, or else one that is on
// no interface, such as that of a NAT. It returns the zero Addr if there is neither.
func (c choice) otherFamily(ip netip.Addr) netip.Addr {
	own, isOwn := c.find(func(l local) bool { return l.Addr() == ip })
	beside := func(l local) bool { return l.Addr().Is4() != ip.Is4() && (!isOwn || l.device == own.device) }
	if l, ok := c.find(beside); ok {
		return l.Addr()
	}
	for _, other := range c.candidates {
		if other.Is4() != ip.Is4() && !c.owns(other) {
			return other
		}
	}
	return netip.Addr{}
}

// find returns the oldest address of an interface that matches and is a candidate.
func (c choice) find(matches func(local) bool) (local, bool) {
	for _, l := range c.locals {
		if matches(l) && slices.Contains(c.candidates, l.Addr()) {
			return l, true
		}
	}
	return local{}, false
}
