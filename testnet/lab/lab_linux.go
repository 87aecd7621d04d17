package lab

import (
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"sync"
)

const (
	// MaxHosts is the most public hosts and NATs that a lab has: what fits into their prefix with the last byte from 1 to
	// hostsPerByte.
	MaxHosts     = 1000
	hostsPerByte = 250
)

// prefix is the network of public hosts and NATs. It is no private range, so libp2p takes its addresses for public ones.
var prefix = netip.MustParsePrefix("11.0.0.0/16")

// ErrClosed: the lab has been closed.
var ErrClosed = errors.New("the network lab is closed")

// Lab is hosts, numbered from 0, that reach each other as far as the NATs between them let them. Its methods may be called
// concurrently.
type Lab struct {
	mu     sync.Mutex // held while anything but the hosts' own processes is changed
	closed bool
	public segment // of public hosts and NATs
	hosts  []*host // in the order of their numbers
}

// New makes a lab of n public hosts, 1 to MaxHosts. AddHost and AddNAT add others. Close it. The error is ErrUnavailable, or what the
// kernel objected to.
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
	l.hosts, err = l.public.addHosts(n, publicAddr)
	return err
}

// AddHost adds a public host and returns its number. Errors: ErrClosed, that the lab is full, or what the kernel objected to.
func (l *Lab) AddHost() (i int, err error) {
	err = l.change(func() error {
		h, err := l.addPublic()
		if err == nil {
			i, l.hosts = len(l.hosts), append(l.hosts, h)
		}
		return err
	})
	return i, err
}

// addPublic plugs one more machine into the public switch.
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

// publicAddr is the address of the i-th public host or NAT, from 0.
func publicAddr(i int) netip.Prefix {
	first := prefix.Addr().As4()
	addr := netip.AddrFrom4([4]byte{first[0], first[1], byte(i / hostsPerByte), byte(i%hostsPerByte + 1)})
	return netip.PrefixFrom(addr, prefix.Bits())
}

// Hosts is how many hosts there are, NATs not counted.
func (l *Lab) Hosts() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.hosts)
}

// Addr is where others see host i: its own address, or that of the NAT which it is behind.
func (l *Lab) Addr(i int) netip.Addr {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hosts[i].outer().addr.Addr()
}

// OwnAddr is the address of host i itself. It differs from Addr behind a NAT, and means another host, or none, elsewhere.
func (l *Lab) OwnAddr(i int) netip.Addr {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hosts[i].addr.Addr()
}

// SetAddr moves host i, or the NAT which it is behind, to another public address while its processes run, and has all others
// forget which machine had which address, as the announcement of a DHCP client does. Nothing keeps two hosts from having the
// same one. A NAT forgets its mappings.
func (l *Lab) SetAddr(i int, addr netip.Addr) error {
	if !prefix.Contains(addr) {
		return fmt.Errorf("%s is not of %s", addr, prefix)
	}
	return l.change(func() error {
		return l.public.move(l.hosts[i].outer(), netip.PrefixFrom(addr, prefix.Bits()))
	})
}

// Start starts cmd on host i; what else there is to say of it is as in exec.Cmd. It is killed with this process, and by Close
// together with all that it started. Files, and so Unix sockets, are those of the machine.
func (l *Lab) Start(i int, cmd *exec.Cmd) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return ErrClosed
	}
	return l.hosts[i].start(cmd)
}

// Do runs f on host i: sockets that f makes by itself, not by goroutines that it starts, are of that host, and stay so. It
// holds up all else that is to be done on that host.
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

// Close kills every process on the hosts and removes everything. It may be called again.
func (l *Lab) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil
	}
	l.closed = true
	return l.public.close()
}
