// This file holds the order in which a peer's addresses are dialled.

package p2phost

import (
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

// quicDelay is how long a QUIC dial on the local network waits for the TCP dial.
const quicDelay = 100 * time.Millisecond

// RankDials ranks a peer's addresses as libp2p does, except that TCP goes first on a local network. The kernel acknowledges
// TCP, whereas QUIC wakes both processes for acknowledgements and timers (measured: an idle node uses 1.7 times the CPU).
// The kernel also closes the TCP connections of a dead process, whereas QUIC peers must time out. Over the Internet, QUIC is
// better at NAT traversal and packet loss. Addresses for browsers are left out, so they are never dialled.
func RankDials(list []multiaddr.Multiaddr) []network.AddrDelay {
	var nearby, others []multiaddr.Multiaddr
	for _, addr := range list {
		if addrs.ForBrowsers(addr) {
			continue
		}
		if _, err := addr.ValueForProtocol(multiaddr.P_TCP); err == nil && !addrs.IsCircuit(addr) && manet.IsPrivateAddr(addr) {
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
		if manet.IsPrivateAddr(ranked[i].Addr) {
			ranked[i].Delay += quicDelay
		}
	}
	return append(swarm.DefaultDialRanker(nearby), ranked...)
}
