package discovery

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/net/conngater"
	"github.com/stretchr/testify/require"
)

// door is a connection gater that rejects inbound connections while host is at its limit, most.
type door struct {
	*conngater.BasicConnectionGater
	host host.Host
	most int
}

func (d *door) InterceptSecured(dir network.Direction, _ peer.ID, _ network.ConnMultiaddrs) bool {
	return dir == network.DirOutbound || len(d.host.Network().Peers()) < d.most
}

func TestNewNodesFindEachOtherThroughAFullBootstrapHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const most, newcomers = 4, 20
		c := newCluster(t)
		cfg := DefaultConfig()
		cfg.Network, cfg.Most, cfg.OwnsHost = "test", most, true
		filter, err := conngater.NewBasicConnectionGater(nil)
		require.NoError(t, err)
		d := &door{BasicConnectionGater: filter, most: 2 * most}
		d.host = c.host(0, libp2p.ConnectionGater(d))
		full := c.configured(d.host, cfg, nil)
		known := peer.AddrInfo{ID: full.ID(), Addrs: full.Addrs()}
		started := time.Now()
		ctx, cancel := context.WithCancel(t.Context())
		var dialing sync.WaitGroup
		defer dialing.Wait() // a node with only inbound neighbours keeps dialling until it is cancelled
		defer cancel()
		for i := range newcomers {
			n := c.exchanging(c.host(i + 1))
			c.nodes = append(c.nodes, n)
			dialing.Go(func() { // imitates the bootstrap dialer
				for ; !n.found.Enough() && ctx.Err() == nil; time.Sleep(time.Second) {
					_ = n.Connect(ctx, known) // fails while the host is full
				}
			})
		}
		within(t, time.Minute, "all have neighbours", func() bool { return connected(c.nodes, 4) })
		t.Logf("after %v, with %+v", time.Since(started), full.found.Counters())
		require.NotZero(t, full.found.Counters().LetGo)

		pinned := c.nodes[0]
		full.ConnManager().Protect(pinned.ID(), "pinned")
		pinned.ConnManager().Protect(full.ID(), "pinned") // otherwise pinned may drop its own outbound connection
		// Retry, because the host may be full, or may have closed a connection that pinned still considers open.
		within(t, time.Minute, "it has a place", func() bool {
			_ = pinned.Connect(context.Background(), known)
			return full.Network().Connectedness(pinned.ID()) == network.Connected
		})
		synctest.Sleep(time.Minute)
		require.Equal(t, network.Connected, full.Network().Connectedness(pinned.ID()), "it is needed")
		require.LessOrEqual(t, full.degree(c.nodes), 2*most)
	})
}
