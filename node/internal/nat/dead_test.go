package nat

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"
)

func TestOnlyUnansweredConnectionsAreStalled(t *testing.T) {
	var p progress
	require.False(t, p.stalled(10, 10))
	for range 10 * stallChecks {
		require.False(t, p.stalled(10, 11), "an idle connection whose last packet was an acknowledgement")
	}
	require.False(t, p.stalled(11, 20))
	for range stallChecks - 1 {
		require.False(t, p.stalled(11, 100), "a short outage")
	}
	require.True(t, p.stalled(11, 100))
	require.False(t, p.stalled(12, 100))
}

func TestConnectionIsClosedWhenItsLocalAddressGoes(t *testing.T) {
	for _, listen := range []string{"/ip4/127.0.0.1/tcp/0", "/ip4/127.0.0.1/udp/0/quic-v1"} {
		t.Run(listen, func(t *testing.T) {
			var moved atomic.Bool
			interfaces := NewInterfaces(func() ([]multiaddr.Multiaddr, error) {
				if moved.Load() {
					return nil, nil
				}
				return []multiaddr.Multiaddr{multiaddr.StringCast("/ip4/127.0.0.1")}, nil
			})
			newHost := func() host.Host {
				h, err := libp2p.New(libp2p.ListenAddrStrings(listen))
				require.NoError(t, err)
				t.Cleanup(func() { h.Close() })
				return h
			}
			laptop, server := newHost(), newHost()
			laptop.Peerstore().AddAddrs(server.ID(), server.Addrs(), time.Hour)
			conn, err := laptop.Network().DialPeer(t.Context(), server.ID())
			require.NoError(t, err)

			manager := New(Config{Interfaces: interfaces, Logger: slog.New(slog.DiscardHandler)})
			require.NoError(t, manager.Attach(laptop))
			defer manager.events.Close()
			changed := make(chan struct{})
			go manager.closeDeadLoop(t.Context(), changed)
			notify := func() {
				changed <- struct{}{}
				changed <- struct{}{} // the loop takes this one when it has handled the first
			}

			notify()
			require.False(t, conn.IsClosed())
			moved.Store(true)
			notify()
			require.True(t, conn.IsClosed())
		})
	}
}
