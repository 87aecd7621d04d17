// This file opens connections.

package conns

import (
	"context"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
)

// lateResult is how long after its cancellation a dial may still add its connection (guess). A later one has the origin Other.
const lateResult = time.Second

// Dial connects h to a peer, unless it is connected. It ignores libp2p's backoff, so the caller must limit its rate of attempts. If h has
// a gate, Dial also waits until the peer is admitted.
func Dial(ctx context.Context, h host.Host, why Reason, info peer.AddrInfo) error {
	ClearBackoff(h, info.ID)
	return For(h, why).Connect(ctx, info)
}

// ClearBackoff lets h dial p again at once. After a failed dial, libp2p refuses the same address for up to five minutes, which hides
// a peer that has just come back. The caller must limit its own rate of attempts.
func ClearBackoff(h host.Host, p peer.ID) {
	if s, ok := h.Network().(interface{ Backoff() *swarm.DialBackoff }); ok {
		s.Backoff().Clear(p)
	}
}

// Dialling records that the caller may dial p with ctx until it calls done, as opening a stream does if p is not connected.
func Dialling(ctx context.Context, h host.Host, why Reason, p peer.ID) (done func()) {
	d := driverOf(h)
	var owned bool
	d.with(p, func(t *table) {
		t.beginDial(p, why)
		owned = t.owned
	})
	end := func() { d.with(p, func(t *table) { t.endDial(p, why) }) }
	return func() {
		if owned && ctx.Err() != nil { // on another host, the next connection may be the application's
			time.AfterFunc(lateResult, end)
		} else {
			end()
		}
	}
}

// For returns a host whose dials have the given reason. It serves code that dials by itself, such as a DHT.
func For(h host.Host, why Reason) host.Host { return reasonHost{h, why} }

type reasonHost struct {
	host.Host
	why Reason
}

func (h reasonHost) Connect(ctx context.Context, info peer.AddrInfo) error {
	defer Dialling(ctx, h.Host, h.why, info.ID)()
	return h.Host.Connect(ctx, info)
}

func (h reasonHost) NewStream(ctx context.Context, p peer.ID, ids ...protocol.ID) (network.Stream, error) {
	if h.Network().Connectedness(p) == network.NotConnected {
		defer Dialling(ctx, h.Host, h.why, p)()
	}
	return h.Host.NewStream(ctx, p, ids...)
}

// Probe dials an ID that no peer has, at its addresses in the peerstore, for the sake of the error. It leaves no backoff behind.
func Probe(ctx context.Context, h host.Host, nobody peer.ID) error {
	defer ClearBackoff(h, nobody)
	_, err := h.Network().DialPeer(ctx, nobody)
	return err
}
