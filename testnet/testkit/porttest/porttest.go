// Package porttest only supports tests. It reserves loopback ports for tests. A reservation holds against the tests of
// every process on the machine until its test ends, so a port stays free while the node that uses it is down.
//
// Not a supported API: it may change in any release.
package porttest

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"testing"
)

// pool is a range of ports in blocks of equal size. A listener on the first port of a block reserves the others.
type pool struct{ first, blocks, size int }

// Both pools lie below the ports of users' testnets and of outgoing connections.
var (
	testnets = pool{first: 10000, blocks: 56, size: 150}
	singles  = pool{first: 18400, blocks: 800, size: 2}
)

// reserve returns the usable ports of a block whose first usable port is free.
func (p pool) reserve(t testing.TB) (first, last int) {
	t.Helper()
	for _, block := range rand.Perm(p.blocks) {
		base := p.first + block*p.size
		guard, err := net.Listen("tcp", loopback(base))
		if err != nil {
			continue
		}
		if !free(base + 1) {
			guard.Close()
			continue
		}
		t.Cleanup(func() { guard.Close() })
		return base + 1, base + p.size - 1
	}
	t.Fatalf("all %d blocks of ports from %d are reserved: run fewer tests at once", p.blocks, p.first)
	return 0, 0
}

func loopback(port int) string { return fmt.Sprint("127.0.0.1:", port) }

// free reports whether no program accepts connections on the port. It does not bind the port, because a child process that is being
// started at that moment would keep it bound for a while.
func free(port int) bool {
	conn, err := net.Dial("tcp", loopback(port))
	if err == nil {
		conn.Close()
	}
	return err != nil
}

// Reserve returns a port for TCP and UDP.
func Reserve(t testing.TB) int {
	t.Helper()
	port, _ := singles.reserve(t)
	return port
}

// ReserveForTestnets reserves 149 ports, and limits the testnets in dir to them. It creates dir if needed.
func ReserveForTestnets(t testing.TB, dir string) {
	t.Helper()
	first, last := testnets.reserve(t)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "ports.txt"), fmt.Appendf(nil, "%d-%d\n", first, last), 0o600); err != nil {
		t.Fatal(err)
	}
}
