package node

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/x/simlibp2p"
	"github.com/marcopolo/simnet"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/nat"
)

// libp2p reads the interfaces only once a minute. Other members must learn a new address within a quarter of that.
func TestANewAddressIsAdvertisedWithinFifteenSeconds(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // for the race detector; see package bubble
	synctest.Test(t, func(t *testing.T) {
		sim := &simnet.Simnet{LatencyFunc: simnet.StaticLatency(10 * time.Millisecond)}
		sim.Start()
		defer sim.Close()
		ctx, cancel := context.WithCancel(t.Context())
		var hosts []host.Host
		var running sync.WaitGroup
		defer func() {
			cancel()
			running.Wait()
			for _, h := range hosts {
				h.Close()
			}
		}()
		join := func(ip string, options ...libp2p.Option) (host.Host, *replica.Replica) {
			link := simnet.LinkSettings{BitsPerSecond: 100 * simlibp2p.OneMbps}
			h, err := libp2p.New(append(options, libp2p.ListenAddrStrings("/ip4/"+ip+"/udp/8000/quic-v1"),
				simlibp2p.QUICSimnet(sim, simnet.NodeBiDiLinkSettings{Downlink: link, Uplink: link}),
				libp2p.DisableIdentifyAddressDiscovery(), libp2p.ResourceManager(&network.NullResourceManager{}))...)
			require.NoError(t, err)
			hosts = append(hosts, h)
			gossip, err := pubsub.NewGossipSub(ctx, h)
			require.NoError(t, err)
			r, err := replica.New(h, gossip, replica.DefaultConfig("test"))
			require.NoError(t, err)
			running.Go(func() { _ = r.Run(ctx) })
			<-r.Ready()
			return h, r
		}

		var ip atomic.Value // of the machine's only interface
		ip.Store("1.0.0.1")
		n := newNode(localConfig(t, "mover"), Options{})
		n.interfaces = nat.NewInterfaces(func() ([]multiaddr.Multiaddr, error) {
			return addrs.MustParse([]string{"/ip4/" + ip.Load().(string)}), nil
		})
		n.listening.Store(new(addrs.MustParse([]string{"/ip4/0.0.0.0/udp/8000/quic-v1"})))
		n.host, n.replica = join("1.0.0.1", libp2p.AddrsFactory(n.advertisedAddrs))
		running.Go(func() { _ = n.describe(ctx) })
		other, observer := join("1.0.0.2")
		require.NoError(t, other.Connect(ctx, peer.AddrInfo{ID: n.host.ID(), Addrs: n.host.Addrs()}))
		members, err := observer.Topic(wire.Members)
		require.NoError(t, err)

		for _, next := range []string{"1.0.0.1", "1.0.0.3", "1.0.0.4"} {
			ip.Store(next)
			time.Sleep(15 * time.Second)
			record, err := members.Get(ctx, addrsKey, n.host.ID())
			require.NoError(t, err)
			want, got := multiaddr.StringCast("/ip4/"+next+"/udp/8000/quic-v1"), addrsOf(record)
			require.True(t, slices.ContainsFunc(got, want.Equal), "%s is not among %s", want, got)
		}
	})
}
