// This file gives hosts the interfaces, addresses and routes that real machines have besides their own address.

package lab

import (
	"fmt"
	"net/netip"
	"os"
)

// extraInterfaces are the same on every host and lead to no other: two of Docker's bridges, and the NAT interface of
// a VirtualBox guest.
const extraInterfaces = `
link add docker0 up type bridge
addr add 172.17.0.1/16 dev docker0
link add br-compose up type bridge
addr add 172.18.0.1/16 dev br-compose
link add eth1 up type bridge
addr add 10.0.2.15/24 dev eth1
`

// uplink is the default gateway of the public hosts. No machine has this address, so the route leads nowhere.
var uplink = netip.MustParseAddr("11.0.255.254")

// makeUntidy completes hosts that have only their IPv4 address. It is not applied to NATs.
func makeUntidy(hosts ...*host) error {
	for _, h := range hosts {
		if err := h.run(extraInterfaces+h.routing(), "ip", "-batch", "-"); err != nil {
			return err
		}
	}
	return nil
}

// routing returns the commands for ip that add the default route and, if the kernel supports it, the IPv6 address.
func (h *host) routing() string {
	via, network := uplink, "3fff::" // reserved for documentation, but public to libp2p
	if h.behind != nil {
		via, network = gateway.Addr(), "fd00::"
	}
	script := fmt.Sprintf("route replace default via %s\n", via)
	if _, err := os.Stat("/proc/sys/net/ipv6"); err == nil {
		script += fmt.Sprintf("addr add %s%s/64 dev eth0 nodad\n", network, h.addr.Addr())
	}
	return script
}

// AllowMulticast makes the switch of host i forward multicast, which mDNS needs. By default switches drop it, as the
// networks of cloud providers do.
func (l *Lab) AllowMulticast(i int) error {
	return l.change(func() error {
		l.hosts[i].segment.multicast = true
		return l.hosts[i].segment.filter()
	})
}
