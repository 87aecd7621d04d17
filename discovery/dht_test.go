package discovery

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p"
	dht "github.com/libp2p/go-libp2p-kad-dht"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/discovery/routing"
	"github.com/libp2p/go-libp2p/p2p/discovery/util"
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

// A stock DHT is what applications run.
func TestStockDHTIsServedOnlyTheRendezvous(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cfg := newCluster(t), DefaultConfig()
		cfg.Network = "test"
		server, err := newKademlia(c.host(0), cfg)
		require.NoError(t, err)
		defer server.close()
		client := func(index int) *dht.IpfsDHT {
			d, err := dht.New(c.host(index), dht.ProtocolPrefix("/p2pnode/test"), dht.Mode(dht.ModeClient), dht.DisableAutoRefresh())
			require.NoError(t, err)
			t.Cleanup(func() { d.Close() })
			require.NoError(t, d.Host().Connect(t.Context(), *host.InfoFromHost(server.host)))
			within(t, time.Minute, "a routing table", func() bool { return d.RoutingTable().Size() == 1 })
			return d
		}
		provider, seeker := client(1), client(2)
		find := func(name string) []peer.AddrInfo {
			found, err := util.FindPeers(t.Context(), routing.NewRoutingDiscovery(seeker), name)
			require.NoError(t, err)
			return found
		}
		for _, name := range []string{"another key", server.rendezvous} {
			_, err = routing.NewRoutingDiscovery(provider).Advertise(t.Context(), name)
			require.NoError(t, err)
		}
		within(t, time.Minute, "the record arrives", func() bool { return len(find(server.rendezvous)) == 1 })
		require.Equal(t, *host.InfoFromHost(provider.Host()), find(server.rendezvous)[0])
		require.Empty(t, find("another key"))

		require.NoError(t, seeker.Ping(t.Context(), server.host.ID()))
		found, err := seeker.FindPeer(t.Context(), provider.PeerID())
		require.NoError(t, err)
		require.Equal(t, provider.Host().Addrs(), found.Addrs)
	})
}

func TestDHTDialsOnlyForItsOwnLookups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		near, far := c.host(0), c.host(1)
		far.SetStreamHandler("/test", func(s network.Stream) { _ = s.Close() })
		near.Peerstore().AddAddrs(far.ID(), far.Addrs(), time.Hour)
		wrapped := &dhtHost{Host: near}

		_, err := wrapped.NewStream(t.Context(), far.ID(), "/test")
		require.Error(t, err, "the test of a peer whose connection has ended")
		require.Empty(t, near.Network().Peers())
		_, err = wrapped.NewStream(context.WithValue(t.Context(), ownLookup{}, true), far.ID(), "/test")
		require.NoError(t, err)
	})
}
