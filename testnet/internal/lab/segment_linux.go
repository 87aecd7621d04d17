package lab

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strings"
)

// segment is a set of hosts on one switch: the public hosts, or those behind one NAT.
type segment struct {
	*namespace // namespace of the switch
	hosts      []*host
	multicast  bool // the switch forwards multicast
}

// host is the current state of a host or a NAT.
type host struct {
	*namespace
	segment *segment // the segment that it is connected to
	port    string   // name of its port on the switch
	addr    netip.Prefix
	behind  *host    // the NAT in front of it; nil if it is public
	inside  *segment // for a NAT, the segment behind it

	faults
}

// outer returns the host that others see in place of h: its NAT, or h itself if it is public.
func (h *host) outer() *host {
	if h.behind != nil {
		return h.behind
	}
	return h
}

// makeSwitch creates the segment's bridge, an interface named "switch".
func (s *segment) makeSwitch() error {
	// If the kernel module br_netfilter is loaded, as it is by Docker, a gateway's NAT would process each bridged packet again and give
	// it another port.
	var err error
	s.do(func() { err = os.WriteFile("/proc/sys/net/bridge/bridge-nf-call-iptables", []byte("0"), 0) }) // applies to the thread's namespace
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := s.run("link add switch type bridge\nlink set switch up\n", "ip", "-batch", "-"); err != nil {
		return err
	}
	return s.filter()
}

// addHosts connects n new hosts to the switch. addrOf returns the address for a host's index in the segment.
func (s *segment) addHosts(n int, addrOf func(int) netip.Prefix) ([]*host, error) {
	first := len(s.hosts)
	var links strings.Builder
	for i := first; i < first+n; i++ {
		ns, err := newNamespace()
		if err != nil {
			return nil, err
		}
		h := &host{namespace: ns, segment: s, port: fmt.Sprintf("p%d", i+1), addr: addrOf(i)}
		s.hosts = append(s.hosts, h)
		fmt.Fprintf(&links, "link add %s type veth peer name eth0 netns %s\nlink set %s master switch up\n", h.port, h.path, h.port)
	}
	if err := s.run(links.String(), "ip", "-batch", "-"); err != nil {
		return nil, err
	}
	added := slices.Clip(s.hosts[first:]) // so that the caller's append cannot overwrite the segment's next host
	for _, h := range added {
		// Disable segmentation offload, or loss would drop whole bursts instead of single packets.
		err := h.run(fmt.Sprintf("link set eth0 gso_max_segs 1 up\naddr add %s dev eth0\n", h.addr), "ip", "-batch", "-")
		if err != nil {
			return nil, err
		}
	}
	return added, nil
}

// move changes the address of h, and flushes the neighbour caches of the other hosts.
func (s *segment) move(h *host, addr netip.Prefix) error {
	h.addr = addr
	script := fmt.Sprintf("addr flush dev eth0 scope global\naddr add %s dev eth0\n", addr)
	if h.inside == nil {
		script += h.routing()
	}
	if err := h.run(script, "ip", "-batch", "-"); err != nil {
		return err
	}
	for _, other := range s.hosts {
		if err := other.run("", "ip", "neigh", "flush", "dev", "eth0"); err != nil {
			return err
		}
	}
	return nil
}

// close shuts down all hosts in the segment.
func (s *segment) close() error {
	var errs []error
	for _, h := range s.hosts {
		if h.line != nil {
			errs = append(errs, h.line.close())
		}
		if h.inside != nil {
			errs = append(errs, h.inside.close()) // its switch is in the NAT's own namespace
		} else {
			h.namespace.close()
		}
	}
	if s.namespace != nil {
		s.namespace.close()
	}
	return errors.Join(errs...)
}
