// This file holds the order in which a peer's addresses are dialled.

package hostopts

import (
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/discovery/addrrank"
)

// How long other dials on the local network wait for the TCP dials. They start at once when all TCP dials have failed.
const (
	// quicDelay covers the TCP dial's handshakes on a busy machine. With 100 ms, nodes that started together made most handshakes
	// twice and kept the QUIC connection (measured).
	quicDelay = time.Second
	// loopbackDelay replaces quicDelay on this machine. No firewall or packet loss delays TCP there, so a slow dial means that the
	// cores are busy, and a second handshake would slow it further (measured with 128 nodes on two cores).
	loopbackDelay = 4 * time.Second
	// relayDelay is short, because a peer that uses a relay is probably not reachable directly (guess).
	relayDelay = 100 * time.Millisecond
)

// fallbackDelay is how long the addresses wait that serve only if all others fail: those for browsers, and those that have failed
// lately. It ends when the other dials have failed (guess).
const fallbackDelay = 2 * time.Second

// rank is the network.DialRanker of a host.
func (c Config) rank(list []multiaddr.Multiaddr) []network.AddrDelay {
	failed := c.Failures.Recent()
	var usual []multiaddr.Multiaddr
	var last []network.AddrDelay
	for _, addr := range list {
		hasFailed := slices.ContainsFunc(failed, func(f multiaddr.Multiaddr) bool { return sharesPath(addr, f) })
		switch {
		case isForBrowsers(addr) && !c.DialsBrowserAddrs:
		case isForBrowsers(addr), hasFailed:
			last = append(last, network.AddrDelay{Addr: addr, Delay: fallbackDelay})
		default:
			usual = append(usual, addr)
		}
	}
	return append(rankNearbyFirst(usual), last...)
}

func has(addr multiaddr.Multiaddr, protocol int) bool {
	_, err := addr.ValueForProtocol(protocol)
	return err == nil
}

func isCircuit(addr multiaddr.Multiaddr) bool     { return has(addr, multiaddr.P_CIRCUIT) }
func isForBrowsers(addr multiaddr.Multiaddr) bool { return addrrank.BrowserTransport(addr) != "" }

// rankNearbyFirst ranks a peer's addresses as libp2p does, except that TCP goes first on a local network. The kernel acknowledges
// TCP, whereas QUIC wakes both processes for acknowledgements and timers (measured: an idle node uses 1.7 times the CPU).
// The kernel also closes the TCP connections of a dead process, whereas QUIC peers must time out. Over the Internet, QUIC is
// better at NAT traversal and packet loss.
func rankNearbyFirst(list []multiaddr.Multiaddr) []network.AddrDelay {
	var nearby, others []multiaddr.Multiaddr
	for _, addr := range list {
		if has(addr, multiaddr.P_TCP) && !isCircuit(addr) && manet.IsPrivateAddr(addr) {
			nearby = append(nearby, addr)
		} else {
			others = append(others, addr)
		}
	}
	ranked := swarm.DefaultDialRanker(others)
	if len(nearby) == 0 {
		return ranked
	}
	for i := range ranked {
		switch addr := ranked[i].Addr; {
		case !manet.IsPrivateAddr(addr):
		case isCircuit(addr):
			ranked[i].Delay += relayDelay
		case manet.IsIPLoopback(addr):
			ranked[i].Delay += loopbackDelay
		default:
			ranked[i].Delay += quicDelay
		}
	}
	return append(swarm.DefaultDialRanker(nearby), ranked...)
}
