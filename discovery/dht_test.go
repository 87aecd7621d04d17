package discovery

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	ma "github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"
)

func TestAdvertiseFailsIfEveryPutFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		start := func(h host.Host) *kademlia {
			cfg := DefaultConfig()
			cfg.Network = "test"
			k, err := newKademlia(h, cfg)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, k.close()) })
			return k
		}
		var reachable atomic.Bool // without an address, the lookup succeeds and the puts fail
		server, client := start(c.host(0)), start(c.host(1, libp2p.AddrsFactory(func(addrs []ma.Multiaddr) []ma.Multiaddr {
			if !reachable.Load() {
				return nil
			}
			return addrs
		})))
		require.NoError(t, client.host.Connect(t.Context(), *host.InfoFromHost(server.host)))
		within(t, time.Minute, "a routing table", func() bool { return client.size() == 1 })
		require.ErrorContains(t, client.advertise(t.Context()), "all 1 puts failed")

		reachable.Store(true)
		within(t, time.Minute, "an address", func() bool { return len(client.host.Addrs()) > 0 })
		require.NoError(t, client.advertise(t.Context()))
		time.Sleep(time.Second)
		var found []peer.ID
		require.NoError(t, server.find(t.Context(), func(info peer.AddrInfo) { found = append(found, info.ID) }))
		require.Contains(t, found, client.host.ID())
	})
}
