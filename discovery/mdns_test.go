package discovery

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/zeroconf/v2"
	ma "github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"
)

func TestNodeWithEnoughNeighboursRarelyQueriesMDNS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asking, asked atomic.Int32
		d := &Discovery{cfg: DefaultConfig(), log: slog.New(slog.DiscardHandler)}
		d.browse = func(ctx context.Context, _, _ string, entries chan<- *zeroconf.ServiceEntry, _ ...zeroconf.ClientOption) error {
			defer close(entries)
			asked.Add(1)
			asking.Add(1)
			defer asking.Add(-1)
			<-ctx.Done()
			return nil
		}
		wake := make(chan struct{}, 1)
		neighbours := func(n, chosen int) {
			d.count.neighbours.Store(int64(n))
			d.count.chosen.Store(int64(chosen))
			wake <- struct{}{}
			synctest.Wait()
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			d.mdnsLoop(ctx, wake)
		}()
		neighbours(1, 1)
		require.Equal(t, int32(1), asking.Load(), "neighbours are missing")
		time.Sleep(mdnsInterval / 4)
		neighbours(d.cfg.Low-1, d.cfg.Low-1)
		require.Equal(t, int32(1), asking.Load(), "they still are")
		neighbours(d.cfg.Low, d.cfg.Low/2)
		require.Zero(t, asking.Load(), "there are enough")
		time.Sleep(mdnsInterval/2 - time.Second)
		require.Equal(t, int32(1), asked.Load())

		time.Sleep(mdnsInterval/2 + time.Second)
		require.Equal(t, int32(2), asked.Load(), "networks that formed apart find each other")
		synctest.Sleep(mdnsAskFor)
		require.Zero(t, asking.Load())

		neighbours(64, d.cfg.Low/2-1)
		time.Sleep(mdnsBackoff)
		require.Equal(t, int32(3), asked.Load(), "those of its own choice are missing, however many others came")
		time.Sleep(24 * time.Hour)
		require.Less(t, asked.Load(), int32(3+8+48), "there may be nobody else, so it asks less and less")
		require.Greater(t, asked.Load(), int32(24))

		neighbours(0, 0)
		require.Equal(t, int32(1), asking.Load(), "they are gone")
		cancel()
		<-ended
		require.Zero(t, asking.Load())
	})
}

func TestFewOfManyWellConnectedNodesQueryMDNS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes, hours = 128, 75
		var asked atomic.Int32
		ctx, cancel := context.WithTimeout(t.Context(), hours*mdnsInterval)
		defer cancel()
		var all sync.WaitGroup
		for range nodes {
			d := &Discovery{cfg: DefaultConfig()}
			d.count.neighbours.Store(int64(d.cfg.Target))
			d.count.chosen.Store(int64(d.cfg.Low))
			d.count.candidates.Store(nodes - 1)
			d.browse = func(ctx context.Context, _, _ string, _ chan<- *zeroconf.ServiceEntry, _ ...zeroconf.ClientOption) error {
				asked.Add(1)
				<-ctx.Done()
				return nil
			}
			all.Go(func() { d.mdnsLoop(ctx, nil) })
		}
		all.Wait()
		// The mean delay is three quarters of the interval, so 400 queries are expected, with a standard deviation of
		// 20.
		require.InDelta(t, mdnsAskers*hours*4/3, asked.Load(), 6*20)
	})
}

func TestMDNSQueryEndsDespiteFloodOfResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &Discovery{cfg: DefaultConfig(), log: slog.New(slog.DiscardHandler)}
		d.browse = func(ctx context.Context, _, _ string, entries chan<- *zeroconf.ServiceEntry, _ ...zeroconf.ClientOption) error {
			<-ctx.Done()
			for range 2000 { // a single packet can hold more than this
				entries <- new(zeroconf.ServiceEntry)
			}
			return nil
		}
		d.mdnsAsk(t.Context(), mdnsAskFor, nil, func() bool { return true })
	})
}

func TestMDNSAdvertisesCurrentAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newCluster(t).host(0)
		cfg := DefaultConfig()
		cfg.Network = "test"
		d, err := New(h, cfg)
		require.NoError(t, err)
		told := make(chan []ma.Multiaddr)
		d.announce = func(_ string, addrs []ma.Multiaddr) (func(), error) {
			told <- addrs
			return func() { told <- nil }, nil
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*mdnsAddrCheck)
		go func() {
			defer close(told)
			d.mdnsAnswer(ctx)
		}()
		require.Len(t, <-told, 1)
		second := ma.StringCast("/ip4/1.0.1.1/udp/8000/quic-v1")
		require.NoError(t, h.Network().Listen(second))
		require.Empty(t, <-told, "the old record is withdrawn")
		addrs := <-told
		require.Len(t, addrs, 2)
		require.Equal(t, second.String()+"/p2p/"+h.ID().String(), addrs[1].String())
		cancel()
		require.Empty(t, <-told)
		<-told
	})
}
