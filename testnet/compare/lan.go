package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"strings"

	"github.com/p2pnode/p2pnode/testnet/internal/lab"
)

// lanPort is the port on which every host of a LAN listens. It is p2pnode's default.
const lanPort = 4747

// lan is a network from package lab. Each node has its own host and interface, whose counters show what it sends.
type lan struct {
	*lab.Lab
	first int // host number of node 0
	kind  string
}

// newPrivateLAN creates n hosts with private addresses behind one NAT.
func newPrivateLAN(n int) (network, error) {
	l, err := lab.New(1)
	if err != nil {
		return nil, err
	}
	first, err := l.AddNAT(lab.Cone, n)
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return lan{l, first, "private"}, nil
}

// newPublicLAN creates n hosts with public addresses. p2pnode uses QUIC between public addresses, and TCP between
// private ones.
func newPublicLAN(n int) (network, error) {
	l, err := lab.New(n)
	return lan{l, 0, "public"}, err
}

func (l lan) what() string                   { return "a host each on a simulated LAN, with " + l.kind + " addresses" }
func (l lan) profile() string                { return "" }
func (l lan) place(i int) netip.AddrPort     { return netip.AddrPortFrom(l.OwnAddr(l.first+i), lanPort) }
func (l lan) run(i int, cmd *exec.Cmd) error { return l.Start(l.first+i, cmd) }
func (l lan) close() error                   { return l.Close() }
func (l lan) silence(i int) error            { return l.Silence(l.first + i) }
func (l lan) heal(i int) error               { return l.Restore(l.first + i) }

func (l lan) lose(percent float64) error {
	for host := l.first; host < l.Hosts(); host++ {
		if err := l.Loss(host, percent/100); err != nil {
			return err
		}
	}
	return nil
}

func (l lan) sent(i int) (traffic, error) {
	var n traffic
	var err error
	if doErr := l.Do(l.first+i, func() {
		var f *os.File
		if f, err = os.Open("/proc/thread-self/net/dev"); err != nil { // this thread is in the host's namespace
			return
		}
		defer f.Close()
		n, err = parseSent(f, "eth0")
	}); doErr != nil {
		return n, doErr
	}
	return n, err
}

// parseSent reads an interface's transmit counters from /proc/net/dev. They are the ninth and tenth numbers on its
// line.
func parseSent(dev io.Reader, name string) (sent traffic, err error) {
	lines := bufio.NewScanner(dev)
	for lines.Scan() {
		have, numbers, _ := strings.Cut(lines.Text(), ":")
		fields := strings.Fields(numbers)
		if strings.TrimSpace(have) != name || len(fields) < 10 {
			continue
		}
		_, err = fmt.Sscan(fields[8]+" "+fields[9], &sent.bytes, &sent.packets)
		return sent, err
	}
	if err := lines.Err(); err != nil {
		return sent, err
	}
	return sent, fmt.Errorf("/proc/net/dev has no interface %s", name)
}
