package lab

import (
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"sync"
)

const (
	// MaxHosts is the maximum number of public hosts and NATs in a lab. It is the number of addresses in their prefix whose last byte is
	// between 1 and hostsPerByte.
	MaxHosts     = 1000
	hostsPerByte = 250
)

// prefix is the network of public hosts and NATs. It is outside the private ranges, so libp2p treats its addresses as
// public.
var prefix = netip.MustParsePrefix("11.0.0.0/16")

// ErrClosed means that the lab has been closed.
var ErrClosed = errors.New("the network lab is closed")

// Lab is a set of hosts, numbered from 0, that can reach each other as far as their NATs allow. Its methods are safe for concurrent use.
type Lab struct {
	mu     sync.Mutex // held during any change other than to the hosts' processes
	closed bool
	public segment // holds the public hosts and NATs
	hosts  []*host // indexed by host number
}

// New creates a lab with n public hosts, 1 to MaxHosts. AddHost and AddNAT add more. The caller must close the lab. The error wraps
// ErrUnavailable or comes from the kernel.
func New(n int) (*Lab, error) {
	if n < 1 || n > MaxHosts {
		return nil, fmt.Errorf("a lab has 1 to %d public hosts, not %d", MaxHosts, n)
	}
	if err := Available(); err != nil {
		return nil, err
	}
	l := &Lab{}
	if err := l.make(n); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

func (l *Lab) make(n int) (err error) {
	if l.public.namespace, err = newNamespace(); err != nil {
		return err
	}
	if err := l.public.makeSwitch(); err != nil {
		return err
	}
	if l.hosts, err = l.public.addHosts(n, publicAddr); err != nil {
		return err
	}
	return makeUntidy(l.hosts...)
}

// AddHost adds a public host and returns its number. It fails with ErrClosed, if the lab is full, or with an error from the kernel.
func (l *Lab) AddHost() (i int, err error) {
	err = l.change(func() error {
		h, err := l.addPublic()
		if err != nil {
			return err
		}
		i, l.hosts = len(l.hosts), append(l.hosts, h)
		return makeUntidy(h)
	})
	return i, err
}

// addPublic connects a new host to the public switch.
func (l *Lab) addPublic() (*host, error) {
	if len(l.public.hosts) == MaxHosts {
		return nil, fmt.Errorf("a lab has at most %d public hosts and NATs", MaxHosts)
	}
	added, err := l.public.addHosts(1, publicAddr)
	if err != nil {
		return nil, err
	}
	return added[0], nil
}

// publicAddr returns the address of public host or NAT number i, counted from 0.
func publicAddr(i int) netip.Prefix {
	first := prefix.Addr().As4()
	addr := netip.AddrFrom4([4]byte{first[0], first[1], byte(i / hostsPerByte), byte(i%hostsPerByte + 1)})
	return netip.PrefixFrom(addr, prefix.Bits())
}

// Hosts returns the number of hosts, not counting NATs.
func (l *Lab) Hosts() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.hosts)
}

// Addr returns the public address of host i: its own, or that of the NAT in front of it.
func (l *Lab) Addr(i int) netip.Addr {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hosts[i].outer().addr.Addr()
}

// OwnAddr returns the interface address of host i. Behind a NAT it differs from Addr and is meaningful only on that NAT's private
// network.
func (l *Lab) OwnAddr(i int) netip.Addr {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hosts[i].addr.Addr()
}

// SetAddr changes the public address of host i, or of the NAT in front of it, while its processes keep running. It flushes the ARP
// caches of all other hosts, as a DHCP client's announcement would, and the mappings of the NAT. It does not prevent two hosts from
// having the same address.
func (l *Lab) SetAddr(i int, addr netip.Addr) error {
	if !prefix.Contains(addr) {
		return fmt.Errorf("%s is not in %s", addr, prefix)
	}
	return l.change(func() error {
		return l.public.move(l.hosts[i].outer(), netip.PrefixFrom(addr, prefix.Bits()))
	})
}

// Roam moves host i, which is behind a NAT, to another network: it loses its own address, and its NAT gets the public address addr.
// Its old connections get no reset.
func (l *Lab) Roam(i int, addr netip.Addr) error {
	// A packet that passed the NAT between the two changes would come from the new address, and the peer would answer with a reset.
	err := l.change(func() error { return l.hosts[i].run("", "ip", "addr", "flush", "dev", "eth0", "scope", "global") })
	if err != nil {
		return err
	}
	if err := l.SetAddr(i, addr); err != nil {
		return err
	}
	return l.change(func() error {
		h := l.hosts[i]
		return h.segment.move(h, insideAddr(len(h.segment.hosts)+100))
	})
}

// Start starts cmd on host i, and otherwise behaves like cmd.Start. The process is killed when this process dies. Close kills it
// together with its descendants. The file system, including Unix sockets, is shared with the machine.
func (l *Lab) Start(i int, cmd *exec.Cmd) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return ErrClosed
	}
	return l.hosts[i].start(cmd)
}

// Do runs f on host i. Sockets that f creates belong to that host permanently; those created by goroutines that f starts do not. All
// other operations on that host block until f returns.
func (l *Lab) Do(i int, f func()) error {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return ErrClosed
	}
	h := l.hosts[i]
	work := make(chan struct{})
	h.work <- func() {
		defer close(work)
		f()
	}
	l.mu.Unlock()
	<-work
	return nil
}

func (l *Lab) change(f func() error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return ErrClosed
	}
	return f()
}

// Close kills every process on the hosts and removes the lab. It may be called more than once.
func (l *Lab) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil
	}
	l.closed = true
	return l.public.close()
}
