package redial

import (
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
)

// ClearBackoff lets h dial p again at once. After a failed dial, libp2p refuses the same address for up to five minutes, which hides
// a peer that has just come back. The caller must limit its own rate of attempts.
func ClearBackoff(h host.Host, p peer.ID) {
	if s, ok := h.Network().(interface{ Backoff() *swarm.DialBackoff }); ok {
		s.Backoff().Clear(p)
	}
}
