package lab

import (
	"fmt"
	"net/netip"
	"os"
	"strings"
)

// NAT is what a router does with packets between the hosts behind it and others. All kinds show those hosts at one public
// address, let an answer in, and drop without a word what nobody behind has asked for. As with most routers at home, a port of
// a host is the same port outside, while no other host behind the NAT uses it: so give those behind one NAT ports of their own.
type NAT string

// The kinds of NAT.
const (
	// Cone shows a port of a host as the same one to all others, so that hosts behind two of them reach each other when both
	// send first: hole punching works.
	Cone NAT = "cone"
	// Symmetric shows a port of a host as another, random one to each destination: hole punching fails.
	Symmetric NAT = "symmetric"
	// Blocked is Cone without UDP, as in many offices.
	Blocked NAT = "blocked"
	// Forwarded is Cone with every port forwarded to the first host behind it.
	Forwarded NAT = "forwarded"
	// UPnP is Cone that forwards a port to a host that asks for it, by UPnP or NAT-PMP, as many routers at home do. It needs the
	// program miniupnpd (Debian: miniupnpd-nftables); without it the error is ErrUnavailable.
	UPnP NAT = "upnp"
)

// maxInside is the most hosts behind a NAT.
const maxInside = 250

// gateway is a NAT's address on its inner side. It is the same behind all of them, as at many homes.
var gateway = netip.MustParsePrefix("192.168.1.1/24")

func insideAddr(i int) netip.Prefix {
	a := gateway.Addr().As4()
	a[3] += byte(i + 1)
	return netip.PrefixFrom(netip.AddrFrom4(a), gateway.Bits())
}

// AddNAT adds a NAT with a public address of its own, and n hosts behind it, 1 to 250. It returns the number of the first; the
// others follow.
func (l *Lab) AddNAT(kind NAT, n int) (first int, err error) {
	if n < 1 || n > maxInside {
		return 0, fmt.Errorf("behind a NAT are 1 to %d hosts, not %d", maxInside, n)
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

// route makes h a router with n hosts behind it.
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
	h.do(func() { err = os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0) }) // of the thread's namespace
	if err != nil {
		return nil, err
	}
	added, err := h.inside.addHosts(n, insideAddr)
	if err != nil {
		return nil, err
	}
	for _, inner := range added {
		inner.behind = h
		if err := inner.run("", "ip", "route", "add", "default", "via", gateway.Addr().String()); err != nil {
			return nil, err
		}
	}
	return added, nil
}

// rules are the NAT's, for nft.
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
		return "", fmt.Errorf("there is no NAT %q, but %s", kind, strings.Join([]string{
			string(Cone), string(Symmetric), string(Blocked), string(Forwarded), string(UPnP)}, ", "))
	}
	// What comes unasked ends in the chain input. Were it answered, the kernel would remember it as a connection of the router's
	// own, and give the host behind that sends there next another port.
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
