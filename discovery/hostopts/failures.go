// This file holds the memory of addresses whose connections have failed.

package hostopts

import (
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/multiformats/go-multiaddr"
)

// Both are guesses.
const (
	failureTTL  = time.Hour
	maxFailures = 1024
)

// Failures remembers for each IP address the transport that has failed there last, so that a host dials it after the others. A
// handshake cannot show such a failure: it passes a path that drops large packets, or QUIC's later ones. The zero value is empty, and
// the methods are safe for concurrent use.
type Failures struct {
	mu   sync.Mutex
	list []failure // oldest first
}

type failure struct {
	addr multiaddr.Multiaddr
	at   time.Time
}

// Add records that a connection has failed. A relayed one is ignored, because the failure may lie beyond the relay.
func (f *Failures) Add(c network.Conn) { f.add(c.RemoteMultiaddr()) }

func (f *Failures) add(addr multiaddr.Multiaddr) {
	if len(addr) < 2 || isCircuit(addr) {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.list = slices.DeleteFunc(f.list, func(old failure) bool { return old.addr[0].Equal(&addr[0]) })
	f.list = append(f.list, failure{addr, time.Now()})
	f.list = f.list[max(0, len(f.list)-maxFailures):]
}

// Recent returns the addresses that are remembered, oldest first.
func (f *Failures) Recent() (addrs []multiaddr.Multiaddr) {
	if f == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, old := range f.list {
		if time.Since(old.at) < failureTTL {
			addrs = append(addrs, old.addr)
		}
	}
	return addrs
}

// sharesPath reports whether addr has the IP address and the transport of failed. Ports are not compared, because that of an inbound
// connection may be another than the peer listens on.
func sharesPath(addr, failed multiaddr.Multiaddr) bool {
	return len(addr) > 1 && addr[0].Equal(&failed[0]) && addr[1].Code() == failed[1].Code() && !isCircuit(addr)
}
