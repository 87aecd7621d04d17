package replica

import (
	"context"
	"io"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/p2p/protocol/identify"
	"github.com/libp2p/go-msgio/pbio"
	"github.com/stretchr/testify/require"
)

func TestReplicasThatStartOnConnectedHostsMeetWithoutIdentifyPushes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		first, second := c.app(), c.app()
		for _, app := range []*node{first, second} {
			app.host.SetStreamHandler(identify.IDPush, func(s network.Stream) { _ = s.Reset() }) // as libp2p's rate limit does
		}
		c.dial(first.host, second.host)
		time.Sleep(3 * time.Second)
		pullOnly := withConfig(func(cfg *Config) { cfg.PullOnly = true })
		a, b := c.start(onHostOf(first), asGuest(), pullOnly), c.start(onHostOf(second), asGuest(), pullOnly)
		a.set(t, "tea", "3")
		within(t, 10*time.Second, "they sync", func() bool { return b.get(t, "tea") == "3" })
	})
}

func TestFeedClosesAllConnectionsOfASilentStrangerTogether(t *testing.T) {
	onFeed(t, 0, func(t *testing.T, f *feedNet) {
		key := newKey(t)
		var hosts []host.Host
		for range 2 {
			h, _ := f.newHost(key)
			defer h.Close()
			f.dial(h, f.authority.host)
			hosts = append(hosts, h)
			time.Sleep(1500 * time.Millisecond)
		}
		within(t, time.Minute, "the first is closed", func() bool { return len(hosts[0].Network().Conns()) == 0 })
		within(t, 200*time.Millisecond, "and the second with it", func() bool { return len(hosts[1].Network().Conns()) == 0 })
	})
}

// rawListener subscribes to main at the authority. serve handles the streams that the authority opens.
func (f *feedNet) rawListener(serve network.StreamHandler) pbio.Writer {
	h, _ := f.newHost(newKey(f.t))
	f.t.Cleanup(func() { h.Close() })
	h.SetStreamHandler(pubsub.GossipSubID_v11, serve)
	f.dial(h, f.authority.host)
	s, err := h.NewStream(context.Background(), f.authority.host.ID(), pubsub.GossipSubID_v11)
	require.NoError(f.t, err)
	w, topic := pbio.NewDelimitedWriter(s), GossipTopic("test", "main")
	require.NoError(f.t, w.WriteMsg(&pubsubpb.RPC{Subscriptions: []*pubsubpb.RPC_SubOpts{{Subscribe: new(true), Topicid: &topic}}}))
	time.Sleep(3 * time.Second)
	return w
}

// rust-libp2p ignores the fifth stream of a connection.
func TestListenerThatStallsKeepsItsStream(t *testing.T) {
	onFeed(t, 0, func(t *testing.T, f *feedNet) {
		var streams atomic.Int32
		resume, received := make(chan struct{}), new(logLines)
		f.rawListener(func(s network.Stream) {
			streams.Add(1)
			<-resume
			_, _ = io.Copy(received, s)
		})
		for i := range 400 { // more than the stream's window
			f.authority.set(t, "large", string(rune('a'+i%26))+string(make([]byte, 40_000)))
			time.Sleep(300 * time.Millisecond)
		}
		close(resume)
		time.Sleep(10 * time.Second)
		f.authority.set(t, "after", "the stall")
		within(t, time.Minute, "it hears again", func() bool { return strings.Contains(received.String(), "the stall") })
		require.EqualValues(t, 1, streams.Load())
	})
}

func TestReaderMayForwardAsMuchAsItIsSent(t *testing.T) {
	onFeed(t, 0, func(t *testing.T, f *feedNet) {
		var heard atomic.Int32
		w := f.rawListener(func(s network.Stream) {
			for r, rpc := pbio.NewDelimitedReader(s, 1<<20), new(pubsubpb.RPC); r.ReadMsg(rpc) == nil; {
				heard.Add(int32(len(rpc.Publish)))
			}
		})
		topic := GossipTopic("test", "main")
		forward := &pubsubpb.RPC{Publish: []*pubsubpb.Message{{Topic: &topic, Data: make([]byte, 8<<10)}}}
		began, forwarded := time.Now(), int32(0)
		const writes = 1000 // more than the stream's window holds
		for i := range writes {
			f.authority.set(t, "price", strconv.Itoa(i)+string(make([]byte, 8<<10)))
			for time.Sleep(50 * time.Millisecond); forwarded < heard.Load(); forwarded++ {
				require.NoError(t, w.WriteMsg(forward))
			}
		}
		require.Greater(t, forwarded, int32(writes/2))
		require.Less(t, time.Since(began), writes*51*time.Millisecond, "no write has blocked")

		began = time.Now()
		for range 2 * writes {
			require.NoError(t, w.WriteMsg(forward))
		}
		require.Greater(t, time.Since(began), time.Minute, "a flood is still throttled")
	})
}
