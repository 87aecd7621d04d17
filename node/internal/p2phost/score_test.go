package p2phost

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"
)

const scoredTopic = "scored"

// gossiper is a host with its own pubsub, subscribed to scoredTopic.
type gossiper struct {
	host  host.Host
	topic *pubsub.Topic
	heard *pubsub.Subscription
}

func startGossiper(t *testing.T, options ...pubsub.Option) *gossiper {
	t.Helper()
	h, err := libp2p.New(libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"))
	require.NoError(t, err)
	t.Cleanup(func() { h.Close() })
	ps, err := pubsub.NewGossipSub(t.Context(), h, append(options, pubsub.WithFloodPublish(true))...)
	require.NoError(t, err)
	g := &gossiper{host: h}
	if len(options) > 0 { // only the node under test validates messages
		require.NoError(t, ps.RegisterTopicValidator(scoredTopic, func(_ context.Context, _ peer.ID, m *pubsub.Message) bool {
			return string(m.GetData()) != "forged"
		}))
	}
	g.topic, err = ps.Join(scoredTopic)
	require.NoError(t, err)
	g.heard, err = g.topic.Subscribe()
	require.NoError(t, err)
	return g
}

func (g *gossiper) joins(t *testing.T, other *gossiper) {
	t.Helper()
	require.NoError(t, g.host.Connect(t.Context(), peer.AddrInfo{ID: other.host.ID(), Addrs: other.host.Addrs()}))
	require.Eventually(t, func() bool {
		return slices.Contains(g.topic.ListPeers(), other.host.ID()) && slices.Contains(other.topic.ListPeers(), g.host.ID())
	}, 10*time.Second, 10*time.Millisecond)
}

func (g *gossiper) hears(t *testing.T, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	m, err := g.heard.Next(ctx)
	require.NoError(t, err)
	require.Equal(t, want, string(m.GetData()))
}

func TestPeerThatForwardsForgedMessagesIsIgnored(t *testing.T) {
	var ignores atomic.Int64
	honest, forger, beatForger := startGossiper(t), startGossiper(t), startGossiper(t)
	byBeats := map[peer.ID]float64{beatForger.host.ID(): ignored - 1}
	node := startGossiper(t, ScorePeers([]string{scoredTopic}, func(p peer.ID) float64 { return byBeats[p] }, 15*time.Second, &ignores)...)
	beatForger.joins(t, node)
	honest.joins(t, node)
	forger.joins(t, node)
	publish := func(g *gossiper, text string) { require.NoError(t, g.topic.Publish(t.Context(), []byte(text))) }

	for range 3 {
		publish(forger, "forged")
	}
	publish(forger, "three are forgiven")
	node.hears(t, "three are forgiven")
	for range 12 {
		publish(forger, "forged")
	}
	require.Eventually(t, func() bool { return ignores.Load() == 2 }, scoreInterval+10*time.Second, 10*time.Millisecond)
	publish(forger, "anything")
	publish(beatForger, "anything")
	publish(honest, "after it")
	node.hears(t, "after it")
}
