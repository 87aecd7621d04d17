package main

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"strconv"
)

// network hosts the nodes of a cluster. Node indices begin at 0.
type network interface {
	// what returns a short description for the report.
	what() string
	// place returns the address on which node i listens, over TCP and UDP.
	place(i int) netip.AddrPort
	// profile returns the p2pnode profile for this network, or "" for the default.
	profile() string
	// run starts cmd on node i's host.
	run(i int, cmd *exec.Cmd) error
	// close removes the network. Call it after all its processes have exited.
	close() error
}

// meter is a network that counts what each node sends.
type meter interface{ sent(i int) (traffic, error) }

// traffic counts packets and their bytes, including all headers from Ethernet up.
type traffic struct{ bytes, packets uint64 }

// breaker is a network that can inject faults.
type breaker interface {
	// silence drops all packets from and to node i until heal is called.
	silence(i int) error
	heal(i int) error
	// lose drops each packet with the given probability, in percent. Zero turns loss off.
	lose(percent float64) error
}

// loopback is the network on this machine's loopback interface. It needs no root, but cannot count traffic or inject
// faults.
type loopback struct{ ports []int }

// Node ports lie above those of testnets and below Linux's ephemeral range (32768-60999), so that no outgoing
// connection takes a port while its node is down.
const (
	firstPort = 32000
	lastPort  = 32767
)

// newLoopback finds n free ports.
func newLoopback(n int) (*loopback, error) {
	var l loopback
	for port := firstPort; port <= lastPort && len(l.ports) < n; port++ {
		if portFree(port) {
			l.ports = append(l.ports, port)
		}
	}
	if len(l.ports) < n {
		return nil, fmt.Errorf("only %d of %d ports between %d and %d are free", len(l.ports), n, firstPort, lastPort)
	}
	return &l, nil
}

func portFree(port int) bool {
	addr := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return false
	}
	defer l.Close()
	p, err := net.ListenPacket("udp", addr)
	if err != nil {
		return false
	}
	p.Close()
	return true
}

func (l *loopback) what() string    { return "loopback" }
func (l *loopback) profile() string { return "local" }
func (l *loopback) close() error    { return nil }

func (l *loopback) place(i int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), uint16(l.ports[i]))
}

func (l *loopback) run(_ int, cmd *exec.Cmd) error { return cmd.Start() }

// errNeedsLab is the reason for skipping a measure on loopback.
var errNeedsLab = errors.New("needs a network that can be counted or broken: -net private or public")
