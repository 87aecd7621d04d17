package testnet

import (
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"net"
	"os"
	"path/filepath"
	"strconv"

	"github.com/p2pnode/p2pnode/node"
)

// Ports of nodes lie below the range from which outgoing connections get theirs (from 32768 on Linux, and from 49152 on macOS
// and Windows), so that none is taken while its node is down for a restart.
const (
	firstPort = 20001
	lastPort  = 31999
)

// portRange returns the ports that the testnets in l.root may use: those that its ports.txt names, or the default range.
func (l Layout) portRange() (first, last int, err error) {
	file := filepath.Join(l.Root, "ports.txt")
	text, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return firstPort, lastPort, nil
	} else if err != nil {
		return 0, 0, placeError(err)
	}
	if _, err := fmt.Sscanf(string(text), "%d-%d", &first, &last); err != nil || first < 1 || last < first || last > math.MaxUint16 {
		return 0, 0, node.NewError(node.CodeBadUsage, err, file+" does not hold a range of ports", "write one such as 20001-20100, or delete the file")
	}
	return first, last, nil
}

// assignPorts gives the nodes the ports that they lack. The caller holds the lock on ports.
func (l Layout) assignPorts(nodes []PlannedNode) error {
	taken, err := l.takenPorts()
	if err != nil {
		return err
	}
	var lacking []*int
	for i := range nodes {
		n := &nodes[i]
		taken[n.Port], taken[n.WebSocketPort] = true, true
		if n.Port == 0 {
			lacking = append(lacking, &n.Port)
		}
		if n.WebSocketPort == 0 && l.browsers {
			lacking = append(lacking, &n.WebSocketPort)
		}
	}
	ports, err := l.freePorts(len(lacking), taken)
	for i, port := range ports {
		*lacking[i] = port
	}
	return err
}

// freePorts picks n ports on which loopback is free for both TCP and UDP, none of them in taken. The search starts at a port that
// depends only on the testnet's directory, so the same testnet gets the same ports again.
func (l Layout) freePorts(n int, taken map[int]bool) ([]int, error) {
	first, last, err := l.portRange()
	if err != nil {
		return nil, err
	}
	h := fnv.New32a()
	h.Write([]byte(l.Dir))
	span := last - first + 1
	start := int(h.Sum32() % uint32(span))
	var ports []int
	for i := 0; i < span && len(ports) < n; i++ {
		port := first + (start+i)%span
		if !taken[port] && portFree(port) {
			ports = append(ports, port)
		}
	}
	if len(ports) < n {
		return nil, startError(nil, fmt.Sprintf("only %d of %d ports between %d and %d are free", len(ports), n, first, last),
			"stop some of the programs that listen on loopback")
	}
	return ports, nil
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
