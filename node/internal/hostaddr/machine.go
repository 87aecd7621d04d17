// Package hostaddr chooses the address under which a node is listed, and decides which private addresses belong to its
// own network. Both follow from the machine's interfaces and routes.
package hostaddr

import (
	"net"
	"net/netip"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/p2pnode/p2pnode/discovery/addrrank"
)

// local is an address of one of the machine's interfaces.
type local struct {
	netip.Prefix
	device string
}

// bridgeName matches the names that container engines and hypervisors give to their bridges.
var bridgeName = regexp.MustCompile(`^(docker|br-|podman|cni|virbr|lx[cd]br|incusbr)`)

func (l local) isContainerBridge() bool {
	return addrrank.ProbableBridge(l.Addr()) && bridgeName.MatchString(l.device)
}

// view is what the decisions know of a machine.
type view struct {
	locals []local                        // the oldest of each interface and family first
	source func(to netip.Addr) netip.Addr // the local address of a connection; zero if there is no route
}

func (v view) owns(ip netip.Addr) bool {
	return slices.ContainsFunc(v.locals, func(l local) bool { return l.Addr() == ip })
}

// These addresses are reserved for documentation, so only a default route leads to them. Nothing is sent there.
var (
	elsewhere4 = netip.MustParseAddr("203.0.113.1")
	elsewhere6 = netip.MustParseAddr("2001:db8::1")
)

// localsTTL is how long the interfaces are cached (guess).
const localsTTL = 2 * time.Second

// Machine reads the interfaces and routes. The zero value is ready, and safe for concurrent use.
type Machine struct {
	mu     sync.Mutex
	readAt time.Time
	raw    []net.Addr
	locals []local
}

func (m *Machine) view() view {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.readAt) >= localsTTL {
		m.readAt = time.Now()
		m.refresh()
	}
	return view{m.locals, SourceFor}
}

// refresh keeps the previous addresses if it fails. It reads the interfaces only after a change, because that takes
// one request to the kernel for each container.
func (m *Machine) refresh() {
	raw, err := net.InterfaceAddrs()
	if err != nil || slices.EqualFunc(raw, m.raw, func(a, b net.Addr) bool { return a.String() == b.String() }) {
		return
	}
	if locals, err := readLocals(); err == nil {
		m.raw, m.locals = raw, locals
	}
}

func readLocals() ([]local, error) {
	devices, err := net.Interfaces()
	var ipv4, ipv6 []local
	for _, device := range devices {
		addrs, err := device.Addrs()
		if err != nil {
			return nil, err
		}
		for _, addr := range addrs {
			switch p, err := netip.ParsePrefix(addr.String()); {
			case err != nil, p.Addr().IsLinkLocalUnicast():
			case p.Addr().Is4():
				ipv4 = append(ipv4, local{p, device.Name})
			default:
				ipv6 = append(ipv6, local{p, device.Name})
			}
		}
	}
	slices.Reverse(ipv6) // Linux lists the newest first
	return append(ipv4, ipv6...), err
}

// SourceFor returns the local address of the route to an IP address. It connects a UDP socket, which sends no packet. The local
// address of a real connection does not serve: QUIC reports a wildcard, and an inbound connection may have arrived at a floating IP.
func SourceFor(to netip.Addr) netip.Addr {
	const anyPort = 9
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, anyPort)))
	if err != nil {
		return netip.Addr{}
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
}
