package node

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

var mainTopic = replica.GossipTopic("test", "main")

// stockHost returns a libp2p host with the default settings that does not listen.
func stockHost(t *testing.T) host.Host {
	t.Helper()
	h, err := libp2p.New(libp2p.Identity(testseed.Key(t)), libp2p.NoListenAddrs)
	require.NoError(t, err)
	t.Cleanup(func() { h.Close() })
	return h
}

func (n *running) accept(t *testing.T, h host.Host) {
	t.Helper()
	require.NoError(t, h.Connect(deadline(t), peer.AddrInfo{ID: n.Info().ID, Addrs: n.Info().Listen}))
}

func subscribe(t *testing.T, ps *pubsub.PubSub, name string) *pubsub.Subscription {
	t.Helper()
	topic, err := ps.Join(name)
	require.NoError(t, err)
	sub, err := topic.Subscribe()
	require.NoError(t, err)
	return sub
}

// writeUntilHeard writes on n until each of subs has received a rumor of n.
func (n *running) writeUntilHeard(t *testing.T, subs ...*pubsub.Subscription) {
	t.Helper()
	ctx, topic, heard, stopped := deadline(t), n.topic(t), make(chan struct{}), make(chan struct{})
	defer func() { close(heard); <-stopped }()
	go func() {
		defer close(stopped)
		for {
			_, _ = topic.Set(ctx, "tick", nil, replica.WriteOptions{}) // a failure shows as a missing rumor
			select {
			case <-heard:
				return
			case <-time.After(100 * time.Millisecond):
			}
		}
	}()
	for _, sub := range subs {
		for from := peer.ID(""); from != n.Info().ID; {
			m, err := sub.Next(ctx)
			require.NoError(t, err)
			from = m.GetFrom()
		}
	}
}

// js-libp2p answers an IWANT with all requested messages in one RPC, however large.
func TestALargeRPCDoesNotResetASubscriber(t *testing.T) {
	t.Parallel()
	n, h := start(t, localConfig(t, "node")), stockHost(t)
	h.SetStreamHandler(pubsub.GossipSubID_v11, func(s network.Stream) { _, _ = io.Copy(io.Discard, s) })
	n.accept(t, h)
	rpc := &pubsubpb.RPC{}
	for range 100 {
		rpc.Publish = append(rpc.Publish, &pubsubpb.Message{Topic: new("other"), Data: make([]byte, 30_000)})
	}
	large, err := proto.Marshal(rpc)
	require.NoError(t, err)
	joins, err := proto.Marshal(&pubsubpb.RPC{Subscriptions: []*pubsubpb.RPC_SubOpts{{Subscribe: new(true), Topicid: &mainTopic}}})
	require.NoError(t, err)
	large = append(large, joins...) // read only if everything before it was
	s, err := h.NewStream(deadline(t), n.Info().ID, pubsub.GossipSubID_v11)
	require.NoError(t, err)
	_, err = s.Write(append(binary.AppendUvarint(nil, uint64(len(large))), large...))
	require.NoError(t, err)
	require.Eventually(t, func() bool { return slices.Contains(n.pubsub.ListPeers(mainTopic), h.ID()) }, time.Minute, 20*time.Millisecond)
}

func TestAnAppWithManyTopicsReceivesRumors(t *testing.T) {
	t.Parallel()
	n := start(t, localConfig(t, "node"))
	var subs []*pubsub.Subscription
	for _, topics := range []int{200, 256, 3000} {
		h := stockHost(t)
		ps, err := pubsub.NewGossipSub(t.Context(), h)
		require.NoError(t, err)
		for i := range topics {
			subscribe(t, ps, fmt.Sprint("/the-app/a-topic-of-its-own/", i))
		}
		subs = append(subs, subscribe(t, ps, mainTopic))
		n.accept(t, h)
	}
	n.writeUntilHeard(t, subs...)
}

func TestPeerstoreKeepsRelevantProtocolsOfPeerWithMany(t *testing.T) {
	t.Parallel()
	n, h := start(t, localConfig(t, "node")), stockHost(t)
	for i := range 200 {
		h.SetStreamHandler(protocol.ID(fmt.Sprint("/app/", i)), func(s network.Stream) { s.Reset() })
	}
	wanted := []protocol.ID{replica.SyncProtocol("test"), pubsub.GossipSubID_v11}
	for _, id := range wanted {
		h.SetStreamHandler(id, func(s network.Stream) { s.Reset() })
	}
	n.accept(t, h)
	require.Eventually(t, func() bool {
		known, err := n.host.Peerstore().SupportsProtocols(h.ID(), wanted...)
		return err == nil && len(known) == len(wanted)
	}, time.Minute, 20*time.Millisecond)
}

func TestSubscribersDoNotDisplaceNodesFromTheMesh(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "first")
	first := start(t, cfg)
	var subs []*pubsub.Subscription
	for range 2*cfg.Gossip.MeshSize + 2 {
		h := stockHost(t)
		ps, err := pubsub.NewGossipSub(t.Context(), h)
		require.NoError(t, err)
		subs = append(subs, subscribe(t, ps, mainTopic))
		first.accept(t, h)
	}
	first.writeUntilHeard(t, subs...)

	cfg = localConfig(t, "second")
	cfg.Network.Bootstrap = []string{first.address()}
	second := start(t, cfg)
	second.writeUntilHeard(t, subs...) // they are connected only to first, which must forward to all of them
	require.Eventually(t, func() bool {
		return first.pubsub.Tracer.Peers(mainTopic) == 1 && slices.Contains(first.pubsub.Tracer.Topics(second.Info().ID), mainTopic)
	}, time.Minute, 20*time.Millisecond, "the mesh consists of the other node")
}

// The earlier hosts stay connected, as a killed process seems to be until its connection times out. Pubsub reopens a
// stream at most four times in ten minutes, so there are more restarts than that.
func TestRestartedSubscriberReceivesRumors(t *testing.T) {
	t.Parallel()
	first := start(t, localConfig(t, "first"))
	cfg := localConfig(t, "second")
	cfg.Network.Bootstrap = []string{first.address()}
	second := start(t, cfg)
	key := testseed.Key(t)
	disconnectPrevious := func() {}
	for range 6 {
		h, err := libp2p.New(libp2p.NoListenAddrs, libp2p.Identity(key))
		require.NoError(t, err)
		t.Cleanup(func() { h.Close() })
		ctx, kill := context.WithCancel(t.Context())
		ps, err := pubsub.NewGossipSub(ctx, unclosingHost{h})
		require.NoError(t, err)
		sub := subscribe(t, ps, mainTopic)
		// One address gives one connection. With two, both dials may complete.
		require.NoError(t, h.Connect(deadline(t), peer.AddrInfo{ID: first.Info().ID, Addrs: first.Info().Listen[:1]}))
		first.writeUntilHeard(t, sub)

		disconnectPrevious()
		require.Eventually(t, func() bool { return len(first.host.Network().ConnsToPeer(h.ID())) == 1 }, time.Minute, time.Millisecond)
		second.writeUntilHeard(t, sub)
		require.Contains(t, first.pubsub.ListPeers(mainTopic), h.ID())
		kill()
		disconnectPrevious = func() { h.Close() }
	}
}

// unclosingHost leaves its inbound streams open when their handler ends them.
type unclosingHost struct{ host.Host }

type unclosingStream struct{ network.Stream }

func (unclosingStream) Reset() error { return nil }

func (h unclosingHost) SetStreamHandler(id protocol.ID, handler network.StreamHandler) {
	h.Host.SetStreamHandler(id, func(s network.Stream) { handler(unclosingStream{s}) })
}

// A monitor or an AutoNAT dial-back completes the handshake and hangs up, often before the node has accepted it.
func TestProbesThatHangUpUseNoConnectionSlots(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "node")
	cfg.Network.Listen = []string{"/ip4/127.0.0.1/tcp/0"}
	n := start(t, cfg)
	addr, completed := n.Info().Listen[0], 0
	for range 10 {
		tcp := stockHost(t).Network().(*swarm.Swarm).TransportForDialing(addr)
		for range 20 {
			if conn, err := tcp.Dial(deadline(t), addr, n.Info().ID); err == nil { // a burst may exceed a peer's limit
				conn.Close()
				completed++
			}
		}
	}
	require.NotZero(t, completed)
	require.Eventually(t, func() bool {
		held := -1
		_ = n.host.Network().ResourceManager().ViewSystem(func(s network.ResourceScope) error {
			held = s.Stat().NumConnsInbound
			return nil
		})
		return held == 0
	}, time.Minute, 20*time.Millisecond)
}
