package nat

import (
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/net/conngater"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	"github.com/libp2p/go-libp2p/p2p/protocol/ping"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
	"github.com/stretchr/testify/require"
)

// betweenNetworks is a laptop that dials a server twice. One address of the server has failed, and the other one hangs.
type betweenNetworks struct {
	laptop    *redialingHost
	server    peer.ID
	results   chan error // of the two dials
	unblock   func()     // makes the address that has failed work
	gainedOne atomic.Bool
	notify    func() // returns when the laptop has read its interfaces
}

func dialBetweenNetworks(ctx context.Context, t *testing.T) *betweenNetworks {
	t.Helper()
	gater, err := conngater.NewBasicConnectionGater(nil)
	require.NoError(t, err)
	loopback := net.IPv4(127, 0, 0, 1)
	require.NoError(t, gater.BlockAddr(loopback))
	server, err := libp2p.New(libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"), libp2p.ConnectionGater(gater))
	require.NoError(t, err)
	t.Cleanup(func() { server.Close() })
	silent, err := manet.Listen(multiaddr.StringCast("/ip4/127.0.0.1/tcp/0"))
	require.NoError(t, err)
	t.Cleanup(func() { silent.Close() })
	laptop, err := libp2p.New(libp2p.NoListenAddrs,
		libp2p.SwarmOpts(swarm.WithDialTimeout(time.Minute), swarm.WithDialTimeoutLocal(time.Minute)))
	require.NoError(t, err)
	t.Cleanup(func() { laptop.Close() })

	b := &betweenNetworks{server: server.ID(), results: make(chan error, 2)}
	b.unblock = func() { require.NoError(t, gater.UnblockAddr(loopback)) }
	manager := New(Config{Logger: slog.New(slog.DiscardHandler), Interfaces: NewInterfaces(func() ([]multiaddr.Multiaddr, error) {
		if b.gainedOne.Load() {
			return []multiaddr.Multiaddr{multiaddr.StringCast("/ip4/10.8.0.2")}, nil
		}
		return nil, nil
	})})
	require.NoError(t, manager.Attach(laptop))
	t.Cleanup(func() { manager.events.Close() })
	changed := make(chan struct{})
	go manager.followInterfaces(t.Context(), changed)
	b.laptop, b.notify = manager.redialing, func() {
		changed <- struct{}{}
		changed <- struct{}{} // the loop takes this one when it has handled the first
	}
	b.notify()

	failing := server.Addrs()[0]
	laptop.Peerstore().AddAddrs(b.server, []multiaddr.Multiaddr{failing, silent.Multiaddr()}, time.Hour)
	go func() { b.results <- b.laptop.Connect(ctx, peer.AddrInfo{ID: b.server}) }()
	go func() {
		_, err := b.laptop.NewStream(ctx, b.server, ping.ID)
		b.results <- err
	}()
	require.Eventually(t, func() bool {
		return b.running() == 2 && laptop.Network().(*swarm.Swarm).Backoff().Backoff(b.server, failing)
	}, time.Minute, time.Millisecond)
	return b
}

func (b *betweenNetworks) running() int {
	b.laptop.mu.Lock()
	defer b.laptop.mu.Unlock()
	return len(b.laptop.round.cancels)
}

func TestAllDialsOfAPeerStartAgainWhenTheMachineGetsAnAddress(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	b := dialBetweenNetworks(ctx, t)

	b.unblock()
	b.gainedOne.Store(true)
	b.notify()
	require.NoError(t, <-b.results)
	require.NoError(t, <-b.results)
	require.Equal(t, network.Connected, b.laptop.Network().Connectedness(b.server))
	require.Zero(t, b.running())
}

func TestDialsStartAgainOnlyOnceForOneAddressAndCanStillBeCancelled(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	b := dialBetweenNetworks(ctx, t)
	first := b.laptop.round
	b.notify()
	require.Same(t, first, b.laptop.round, "no address is new")

	b.gainedOne.Store(true)
	b.notify()
	second := b.laptop.round
	require.NotSame(t, first, second)
	b.notify()
	require.Same(t, second, b.laptop.round)
	require.Empty(t, b.results)

	cancel()
	require.ErrorIs(t, <-b.results, context.Canceled)
	require.ErrorIs(t, <-b.results, context.Canceled)
}
