package nat

import (
	"log/slog"
	"sync/atomic"
	"testing"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/p2p/protocol/ping"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"
)

func TestNewAddressCausesPingsAndALostOneClosesConnections(t *testing.T) {
	var gained, moved atomic.Bool
	interfaces := NewInterfaces(func() ([]multiaddr.Multiaddr, error) {
		if moved.Load() {
			return nil, nil
		}
		if gained.Load() {
			return []multiaddr.Multiaddr{multiaddr.StringCast("/ip4/127.0.0.1"), multiaddr.StringCast("/ip4/10.8.0.2")}, nil
		}
		return []multiaddr.Multiaddr{multiaddr.StringCast("/ip4/127.0.0.1")}, nil
	})
	newHost := func() host.Host {
		h, err := libp2p.New(libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"))
		require.NoError(t, err)
		t.Cleanup(func() { h.Close() })
		return h
	}
	laptop, server := newHost(), newHost()
	pinged := make(chan struct{}, 8)
	server.SetStreamHandler(ping.ID, func(s network.Stream) {
		pinged <- struct{}{}
		_ = s.Reset()
	})
	require.NoError(t, laptop.Connect(t.Context(), *host.InfoFromHost(server)))

	manager := New(Config{Interfaces: interfaces, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, manager.Attach(laptop))
	defer manager.events.Close()
	changed := make(chan struct{})
	go manager.followInterfaces(t.Context(), changed)
	notify := func() {
		changed <- struct{}{}
		changed <- struct{}{} // the loop takes this one when it has handled the first
	}

	notify()
	require.Empty(t, pinged)
	gained.Store(true)
	notify()
	<-pinged
	require.NotEmpty(t, laptop.Network().Conns())
	moved.Store(true)
	notify()
	require.Empty(t, laptop.Network().Conns())
}
