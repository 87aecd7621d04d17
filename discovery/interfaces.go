// This file follows the machine's network interfaces for mDNS.

package discovery

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/discovery/addrrank"
)

// multicastInterfaces lists the interfaces on which mDNS can find peers, and returns a text that changes with them and their addresses.
// Probable bridges come last, because Linux lets a socket join a multicast group on only 20 interfaces.
func multicastInterfaces() (usable []net.Interface, state string) {
	all, _ := net.Interfaces() // with none, zeroconf lists them itself and reports the error
	var bridges []net.Interface
	for _, ifi := range all {
		if ifi.Flags&net.FlagUp == 0 || ifi.Flags&net.FlagMulticast == 0 {
			continue
		}
		ips := dialableIPs(&ifi)
		switch {
		case len(ips) == 0:
			continue
		case slices.ContainsFunc(ips, addrrank.ProbableBridge):
			bridges = append(bridges, ifi)
		default:
			usable = append(usable, ifi)
		}
		state += fmt.Sprintln(ifi.Index, ifi.Flags, ips)
	}
	return append(usable, bridges...), state
}

// dialableIPs returns the addresses of ifi, except IPv6 link-local ones. The host's end of a container's link has only such an address.
func dialableIPs(ifi *net.Interface) (ips []netip.Addr) {
	addrs, _ := ifi.Addrs() // it may have been removed since
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil && (p.Addr().Is4() || !p.Addr().IsLinkLocalUnicast()) {
			ips = append(ips, p.Addr())
		}
	}
	return ips
}

// followInterfaces restarts mDNS and redials the known peers whenever the interfaces change, until ctx is done. known is their state
// from before mDNS started.
func (d *Discovery) followInterfaces(ctx context.Context, known string) {
	addrrank.WatchInterfaces(ctx, func() {
		_, state := multicastInterfaces()
		if state == known {
			return
		}
		known = state
		wake(d.reannounce)
		wake(d.requery)
		if c := d.connector.Load(); c != nil {
			c.do(ctx, func() { c.table.retrySoon(time.Now()) })
		}
	})
}
