package node

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/connmgr"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/transport/tcp"
	"github.com/libp2p/go-msgio"
	"github.com/libp2p/go-msgio/pbio"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

var feedReaders = flag.Int("readers", 1000, "readers in BenchmarkFeed")

// BenchmarkFeed measures the delay of 10 changes a second on three members and their readers, and on three plain
// gossipsub hosts with the same readers. All share one process, so the readers only decode: their own checks would
// take its cores.
//
//	go test ./node -run '^$' -bench Feed -benchtime 300x -readers 1000
func BenchmarkFeed(b *testing.B) {
	b.Run("members-alone", func(b *testing.B) { benchMembers(b, 0) })
	b.Run("members", func(b *testing.B) { benchMembers(b, *feedReaders) })
	b.Run("gossipsub", benchGossipsub)
}

const stampPrefix = "sent at "

// delays collects the ages of the stamps that arrive.
type delays struct {
	mu    sync.Mutex
	since time.Time // earlier stamps belong to the warm-up
	all   []time.Duration
}

func (d *delays) note(data []byte) {
	const digits = 19
	if _, stamp, found := bytes.Cut(data, []byte(stampPrefix)); found {
		ns, _ := strconv.ParseInt(string(stamp[:digits]), 10, 64)
		sent := time.Unix(0, ns)
		d.mu.Lock()
		defer d.mu.Unlock()
		if sent.After(d.since) {
			d.all = append(d.all, time.Since(sent))
		}
	}
}

func (d *delays) take() (all []time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	all, d.all, d.since = d.all, nil, time.Now()
	return all
}

func (d *delays) report(b *testing.B, name string, receivers int) {
	all := slices.Sorted(slices.Values(d.take()))
	require.NotEmpty(b, all, name)
	b.ReportMetric(all[len(all)/2].Seconds()*1000, name+"-median-ms")
	b.ReportMetric(100*float64(len(all))/float64(receivers*b.N), name+"-%received")
}

func benchMembers(b *testing.B, readers int) {
	var own delays
	var hosts []host.Host
	var writer *replica.Topic
	for _, n := range startFeed(b, 3, func(cfg *Config) { cfg.Network.MaxReaders = max(readers, cfg.Network.MaxReaders) }) {
		topic, err := n.Replica().Topic("main")
		require.NoError(b, err)
		if hosts = append(hosts, n.bare); writer == nil {
			writer = topic
			continue
		}
		go func() {
			for event, err := range topic.Watch(b.Context(), "tea") {
				if err == nil && event.Kind == replica.Put {
					own.note(event.New.Value)
				}
			}
		}()
	}
	measureFeed(b, hosts, readers, &own, func(stamp []byte) error {
		_, err := writer.Set(b.Context(), "tea", stamp, replica.WriteOptions{})
		return err
	})
}

func benchGossipsub(b *testing.B) {
	var own delays
	var hosts []host.Host
	var topics []*pubsub.Topic
	mesh := pubsub.DefaultGossipSubParams()
	mesh.Dhi += *feedReaders // otherwise most readers would wait for gossip
	for i := range 3 {
		h := lightHost(b, libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"))
		ps, err := pubsub.NewGossipSub(b.Context(), h, pubsub.WithGossipSubParams(mesh), pubsub.WithFloodPublish(true))
		require.NoError(b, err)
		topic, err := ps.Join(replica.GossipTopic("test", "main"))
		require.NoError(b, err)
		sub, err := topic.Subscribe()
		require.NoError(b, err)
		go func() {
			for m, err := sub.Next(b.Context()); err == nil; m, err = sub.Next(b.Context()) {
				if i > 0 {
					own.note(m.Data)
				}
			}
		}()
		for _, other := range hosts {
			require.NoError(b, h.Connect(b.Context(), *host.InfoFromHost(other)))
		}
		hosts, topics = append(hosts, h), append(topics, topic)
	}
	measureFeed(b, hosts, *feedReaders, &own, func(stamp []byte) error { return topics[0].Publish(b.Context(), stamp) })
}

func measureFeed(b *testing.B, servers []host.Host, readers int, own *delays, send func(stamp []byte) error) {
	var theirs delays
	for i := range readers {
		startLightReader(b, servers[i%len(servers)], &theirs, time.Duration(i)*pollEvery/time.Duration(readers))
	}
	tick := time.Tick(100 * time.Millisecond)
	change := func() {
		<-tick
		require.NoError(b, send(fmt.Append(nil, stampPrefix, time.Now().UnixNano())))
	}
	for range 50 {
		change()
	}
	own.take()
	theirs.take()
	for b.Loop() {
		change()
	}
	time.Sleep(time.Second) // what takes longer counts as not received
	own.report(b, "member", len(servers)-1)
	if readers > 0 {
		theirs.report(b, "reader", readers)
	}
}

func lightHost(b *testing.B, listen libp2p.Option) host.Host {
	h, err := libp2p.New(listen, libp2p.Transport(tcp.NewTCPTransport), libp2p.DisableMetrics(),
		libp2p.ResourceManager(&network.NullResourceManager{}), libp2p.ConnectionManager(connmgr.NullConnMgr{}))
	require.NoError(b, err)
	b.Cleanup(func() { h.Close() })
	return h
}

func startLightReader(b *testing.B, server host.Host, d *delays, firstPoll time.Duration) {
	h, topic := lightHost(b, libp2p.NoListenAddrs), replica.GossipTopic("test", "main")
	subscribed := make(chan struct{})
	announce := sync.OnceFunc(func() { close(subscribed) })
	h.SetStreamHandler(pubsub.GossipSubID_v11, func(s network.Stream) {
		rpcs := pbio.NewDelimitedReader(s, 1<<20)
		for rpc := new(pubsubpb.RPC); rpcs.ReadMsg(rpc) == nil; announce() {
			for _, m := range rpc.Publish {
				d.note(m.Data)
			}
		}
	})
	require.NoError(b, h.Connect(b.Context(), *host.InfoFromHost(server)))
	s, err := h.NewStream(b.Context(), server.ID(), pubsub.GossipSubID_v11)
	require.NoError(b, err)
	out := pbio.NewDelimitedWriter(s)
	subscriptions := []*pubsubpb.RPC_SubOpts{{Subscribe: new(true), Topicid: &topic}}
	require.NoError(b, out.WriteMsg(&pubsubpb.RPC{Subscriptions: subscriptions}))
	select {
	case <-subscribed:
	case <-time.After(time.Minute):
		b.Fatal("a reader is not served")
	}
	graft := &pubsubpb.ControlMessage{Graft: []*pubsubpb.ControlGraft{{TopicID: &topic}}}
	require.NoError(b, out.WriteMsg(&pubsubpb.RPC{Control: graft}))
	go pollFeed(b.Context(), h, server.ID(), firstPoll)
}

const pollEvery = 10 * time.Second

// pollFeed makes the requests of a follower's periodic sync, unless the server is plain gossipsub.
func pollFeed(ctx context.Context, h host.Host, server peer.ID, first time.Duration) {
	for time.Sleep(first); ; time.Sleep(pollEvery) {
		s, err := h.NewStream(ctx, server, "/p2pnode/test/feed/1.0.0")
		if err != nil {
			return
		}
		for _, f := range []*wire.SyncFrame{
			{Hello: &wire.SyncHello{Topics: []wire.SyncSummary{{Topic: wire.Members}, {Topic: "main"}}}},
			{Wants: &wire.SyncWants{Topic: wire.Members, Digests: true}},
			{Wants: &wire.SyncWants{Topic: "main", Digests: true}},
		} {
			_ = msgio.NewVarintWriter(s).WriteMsg(wire.MarshalSyncFrame(f)) // only the load matters
		}
		_ = s.CloseWrite()
		_, _ = io.Copy(io.Discard, s)
		s.Close()
	}
}
