package node

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

func TestPeerThatDialsAStartingNodeSeesAllItsProtocols(t *testing.T) {
	t.Parallel()
	n, err := New(localConfig(t, "starting"), Options{keySource: testseed.Reader(t)})
	require.NoError(t, err)
	defer n.Close()
	h := stockHost(t)
	identified, err := h.EventBus().Subscribe(new(event.EvtPeerIdentificationCompleted))
	require.NoError(t, err)
	defer identified.Close()
	h.Peerstore().AddAddrs(n.Info().ID, n.Info().Listen, time.Hour)
	_, err = h.Network().DialPeer(deadline(t), n.Info().ID)
	require.NoError(t, err)

	go n.Run(context.Background())
	for {
		select {
		case e := <-identified.Out():
			require.Contains(t, e.(event.EvtPeerIdentificationCompleted).Protocols, replica.SyncProtocol("test"))
			return
		case <-time.After(time.Second): // a connection that has waited for too long is closed
			require.NoError(t, h.Connect(deadline(t), peer.AddrInfo{ID: n.Info().ID}))
		}
	}
}

func TestListenerThatRefusesItsStreamsLosesItsConnection(t *testing.T) {
	t.Parallel()
	n, h := start(t, localConfig(t, "node")), stockHost(t)
	var mu sync.Mutex
	streams := map[network.Conn]int{} // a dial over QUIC and TCP can yield two connections
	h.SetStreamHandler(pubsub.GossipSubID_v11, func(s network.Stream) {
		mu.Lock()
		streams[s.Conn()]++
		mu.Unlock()
		_, _ = s.Read(make([]byte, 1))
		_ = s.Reset()
	})
	n.accept(t, h)
	require.Eventually(t, func() bool { return len(h.Network().Conns()) == 0 }, time.Minute, 10*time.Millisecond)
	mu.Lock()
	defer mu.Unlock()
	require.NotEmpty(t, streams)
	require.Equal(t, 4, slices.Max(slices.Collect(maps.Values(streams))), "rust-libp2p would ignore a fifth on one connection")
}

func TestMemberThatLacksAPublishedTopicSaysSo(t *testing.T) {
	t.Parallel()
	member := startFeed(t, 1, func(c *Config) { c.Network.Topics = []string{"other", "main"} })[0]
	cfg := localConfig(t, "reader")
	cfg.Network.Link = func() string {
		link, err := member.Link(deadline(t), "main")
		require.NoError(t, err)
		return link.String()
	}()
	require.NoError(t, member.stop())
	again := member.cfg
	again.Network.Topics, again.Network.Listen = []string{"other"}, convert(member.Info().Listen, multiaddr.Multiaddr.String)
	start(t, again).requireProblem(t, codeTopicUnheld, "topic main")

	reader := start(t, cfg)
	require.Eventually(t, func() bool {
		return strings.Contains(reader.topic(t).Contact().Failure, "does not hold the topic")
	}, time.Minute, 10*time.Millisecond)
	require.NotErrorIs(t, reader.topic(t).Contact().Err, replica.ErrTooManyReaders)
}
