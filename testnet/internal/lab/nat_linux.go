package lab

import (
	"fmt"
	"net/netip"
	"os"
	"strings"
)

// NAT is a kind of NAT behaviour. All kinds map their hosts to one public address, admit replies, and silently drop unsolicited inbound
// packets. Like most home gateways, they preserve a host's port unless another host behind the same NAT uses it, so give such hosts
// different ports.
type NAT string

// The kinds of NAT.
const (
	// Cone maps a host's port to the same external port for all destinations. Hosts behind two such NATs can reach each other if both
	// send first, so hole punching works.
	Cone NAT = "cone"
	// Symmetric maps a host's port to a different random port for each destination, so hole punching fails.
	Symmetric NAT = "symmetric"
	// Blocked is like Cone, but blocks UDP, as many office networks do.
	Blocked NAT = "blocked"
	// Forwarded is like Cone, but forwards every port to the first host behind it.
	Forwarded NAT = "forwarded"
	// UPnP is like Cone, but forwards a port when a host requests it by UPnP or NAT-PMP, as many home gateways do. It requires the
	// program miniupnpd (Debian: miniupnpd-nftables); without it, AddNAT returns ErrUnavailable.
	UPnP NAT = "upnp"
)

// maxInside is the maximum number of hosts behind a NAT.
const maxInside = 250

// gateway is a NAT's internal address. It is the same for every NAT, as in many home networks.
var gateway = netip.MustParsePrefix("192.168.1.1/24")

func insideAddr(i int) netip.Prefix {
	a := gateway.Addr().As4()
	a[3] += byte(i + 1)
	return netip.PrefixFrom(netip.AddrFrom4(a), gateway.Bits())
}

// AddNAT adds a NAT with its own public address and n hosts behind it, 1 to 250. The hosts are numbered consecutively, and AddNAT
// returns the number of the first.
func (l *Lab) AddNAT(kind NAT, n int) (first int, err error) {
	if n < 1 || n > maxInside {
		return 0, fmt.Errorf("a NAT has 1 to %d hosts behind it, not %d", maxInside, n)
	}
	rules, err := kind.rules()
	if err != nil {
		return 0, err
	}
	err = l.change(func() error {
		router, err := l.addPublic()
		if err != nil {
			return err
		}
		added, err := router.route(rules, n)
		if err != nil {
			return err
		}
		if kind == UPnP {
			if err := router.forwardToWhoAsks(); err != nil {
				return err
			}
		}
		first = len(l.hosts)
		l.hosts = append(l.hosts, added...)
		return nil
	})
	return first, err
}

// route makes h a gateway with n hosts behind it.
func (h *host) route(rules string, n int) ([]*host, error) {
	h.inside = &segment{namespace: h.namespace}
	if err := h.inside.makeSwitch(); err != nil {
		return nil, err
	}
	if err := h.run("", "ip", "addr", "add", gateway.String(), "dev", "switch"); err != nil {
		return nil, err
	}
	if err := h.run(rules, "nft", "-f", "-"); err != nil {
		return nil, err
	}
	var err error
	h.do(func() { err = os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0) }) // applies to the thread's namespace
	if err != nil {
		return nil, err
	}
	added, err := h.inside.addHosts(n, insideAddr)
	if err != nil {
		return nil, err
	}
	for _, inner := range added {
		inner.behind = h
	}
	return added, makeUntidy(added...)
}

// rules returns the nft rules for this kind of NAT.
func (kind NAT) rules() (string, error) {
	masquerade, forward, forwarded := "masquerade", "", ""
	switch kind {
	case Cone, UPnP:
	case Symmetric:
		masquerade = "masquerade fully-random"
	case Blocked:
		forward = "meta l4proto udp drop"
	case Forwarded:
		forwarded = "iifname eth0 dnat to " + insideAddr(0).Addr().String()
	default:
		return "", fmt.Errorf("unknown kind of NAT %q; the kinds are %s", kind, strings.Join([]string{
			string(Cone), string(Symmetric), string(Blocked), string(Forwarded), string(UPnP)}, ", "))
	}
	// Unsolicited packets are dropped in the input chain. If the gateway answered them, the kernel would track them as its own
	// connections, and would map the next host that sends to that destination to a different port.
	return fmt.Sprintf(`
table ip nat {
	chain out {
		type nat hook postrouting priority srcnat
		oifname eth0 %s
	}
	chain in {
		type nat hook prerouting priority dstnat
		%s
	}
	chain forward {
		type filter hook forward priority filter
		%s
	}
	chain input {
		type filter hook input priority filter
		iifname eth0 drop
	}
}
`, masquerade, forwarded, forward), nil
}
