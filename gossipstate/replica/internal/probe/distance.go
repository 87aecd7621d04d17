// This file measures the round trip to a peer.

package probe

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/core/transport"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	"github.com/libp2p/go-libp2p/p2p/protocol/ping"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multistream"

	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

// samples is how many round trips a measurement takes. It keeps the shortest, because queues only add time. Guess.
const samples = 3

var errUnreachable = errors.New("no direct address answers")

// RoundTrip measures the round trip to p, on a connection of the host if there is one. Otherwise it uses a direct one of its own,
// on which the peer has no reason to send anything or to reserve a slot.
func (pr *Prober) RoundTrip(ctx context.Context, p peer.AddrInfo) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, pr.Timeout)
	defer cancel()
	if pr.Host.Network().Connectedness(p.ID) != network.NotConnected {
		ctx = network.WithNoDial(network.WithAllowLimitedConn(ctx, "distance"), "distance")
		return shortestNegotiation(ctx, func() (network.MuxedStream, error) { return pr.Host.Network().NewStream(ctx, p.ID) })
	}
	conn := pr.connectFirst(ctx, p)
	if conn == nil {
		return 0, errUnreachable
	}
	defer conn.Close()
	return shortestNegotiation(ctx, func() (network.MuxedStream, error) { return conn.OpenStream(ctx) })
}

// connectFirst dials the direct addresses of p in the swarm's order, and returns the first connection, or nil.
func (pr *Prober) connectFirst(ctx context.Context, p peer.AddrInfo) (first transport.CapableConn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	direct := slices.DeleteFunc(slices.Clone(p.Addrs), func(addr multiaddr.Multiaddr) bool {
		return IsRelayed(addr) || !pr.Host.Network().CanDial(p.ID, addr)
	})
	var dials sync.WaitGroup
	var mu sync.Mutex
	for _, ranked := range swarm.DefaultDialRanker(direct) {
		dials.Go(func() {
			if !wait.Sleep(ctx, ranked.Delay) {
				return
			}
			conn, err := pr.Connect(ctx, p.ID, ranked.Addr)
			if err != nil {
				return
			}
			cancel()
			mu.Lock()
			defer mu.Unlock()
			if first == nil {
				first = conn
			} else {
				_ = conn.Close()
			}
		})
	}
	dials.Wait()
	return first
}

// shortestNegotiation returns the least of several results of Negotiation.
func shortestNegotiation(ctx context.Context, open func() (network.MuxedStream, error)) (time.Duration, error) {
	shortest := time.Duration(math.MaxInt64)
	for range samples {
		took, err := Negotiation(ctx, open)
		if err != nil {
			return 0, err
		}
		shortest = min(shortest, took)
	}
	return shortest, nil
}

// Negotiation times the choice of a new stream's protocol. That takes one round trip on any transport, even if it is refused.
func Negotiation(ctx context.Context, open func() (network.MuxedStream, error)) (time.Duration, error) {
	s, err := open()
	if err != nil {
		return 0, err
	}
	defer s.Reset()
	defer context.AfterFunc(ctx, func() { _ = s.Reset() })()
	began := time.Now()
	err = multistream.SelectProtoOrFail[protocol.ID](ping.ID, s)
	if err != nil && !errors.Is(err, multistream.ErrNotSupported[protocol.ID]{}) {
		return 0, err
	}
	return time.Since(began), nil
}
