package replica

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/syncer"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func holderOf(topics ...string) nodeOption {
	return withConfig(func(c *Config) { c.Topics = topics })
}

// dialable makes a node publish its addresses. Without it, it is like a node behind a NAT.
func dialable() nodeOption { return withConfig(func(c *Config) { c.AdvertiseAddrs = true }) }

// spokes starts count nodes that are connected only to hub, and lets them settle.
func (c *cluster) spokes(hub *node, count int, options ...nodeOption) (nodes []*node) {
	for range count {
		nodes = append(nodes, c.start(options...))
		c.connect(nodes[len(nodes)-1], hub)
	}
	time.Sleep(8 * time.Second)
	return nodes
}

// confirmWrite writes a key, waits for want holders, and returns both counts of WaitSeen.
func (n *node) confirmWrite(t *testing.T, value string, want int) [2]int {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	seen, of, err := n.topic(t).WaitSeen(ctx, n.set(t, "color", value).Value.Version, want)
	require.NoError(t, err)
	return [2]int{seen, of}
}

func (n *node) splits(t *testing.T) []TopicSplit {
	t.Helper()
	splits, err := n.Splits(t.Context())
	require.NoError(t, err)
	return splits
}

func TestHoldersConnectPastMembersWithoutTheTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		hub := c.start(holderOf("lobby"))
		holders := c.spokes(hub, 4, dialable())
		holders[0].set(t, "color", "red")
		within(t, time.Second, "the write arrives", func() bool { return c.equal(holders...) })
		require.Equal(t, [2]int{3, 3}, holders[1].confirmWrite(t, "teal", -1))
		require.Equal(t, []string{"lobby"}, holders[0].member(t, hub).Topics)

		for _, options := range [][]nodeOption{{dialable()}, {asFollower()}} {
			late := c.start(append(options, withFirstSync(5*time.Second))...)
			c.connect(late, hub)
			<-late.Ready()
			require.Equal(t, "teal", late.get(t, "color"), "a node has its topics once it is ready")
		}
	})
}

func TestPartnersThatAreNotNeighboursSyncWithoutRumors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		hub := c.start(holderOf("lobby"))
		pullOnly := withConfig(func(c *Config) { c.PullOnly, c.AntiEntropy = true, 10*time.Minute })
		var pair []*node
		for range 2 {
			n := c.start(dialable(), pullOnly)
			<-n.Ready()
			// Without any handler, the node would be taken for a follower.
			n.host.SetStreamHandler(n.beatProtocol(), func(s network.Stream) { s.Reset() })
			c.connect(n, hub)
			pair = append(pair, n)
		}
		within(t, 15*time.Second, "the partners connect", func() bool { return pair[0].isConnected(pair[1].host.ID()) })
		c.settle()
		require.False(t, pair[0].member(t, pair[1]).Neighbour)
		pair[0].set(t, "color", "red")
		within(t, 3*time.Second, "the write arrives", func() bool { return pair[1].get(t, "color") == "red" })
	})
}

func TestSplitTopicIsReportedUntilAHolderJoinsBothSides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		hub := c.start(holderOf("lobby"))
		n := c.spokes(hub, 4)
		c.connect(n[0], n[1])
		c.connect(n[2], n[3])
		n[0].set(t, "color", "red")
		time.Sleep(30 * time.Second)
		splits := n[0].splits(t)
		require.Len(t, splits, 1)
		require.Equal(t, "main", splits[0].Topic)
		require.ElementsMatch(t, []peer.ID{n[2].host.ID(), n[3].host.ID()}, splits[0].Unreachable)
		require.Empty(t, hub.splits(t))

		c.spokes(hub, 1, dialable())
		time.Sleep(20 * time.Second)
		for _, holder := range n {
			require.Empty(t, holder.splits(t))
			require.Equal(t, "red", holder.get(t, "color"))
		}
	})
}

func TestConfirmationsReachMembersThatAreNotConnected(t *testing.T) {
	for name, options := range map[string][]nodeOption{"dialled": {dialable()}, "forwarded": nil} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				n := c.spokes(c.start(), 3, options...)
				require.Equal(t, [2]int{1, 3}, n[0].confirmWrite(t, "red", 1))
				require.Len(t, n[0].host.Network().Peers(), 1, "one confirmation needs no dial")
				require.Equal(t, [2]int{3, 3}, n[0].confirmWrite(t, "teal", -1))
				require.Equal(t, "teal", n[2].get(t, "color"))
				require.Equal(t, name == "dialled", n[0].isConnected(n[2].host.ID()))

				own, err := n[1].topic(t).Digest(t.Context())
				require.NoError(t, err)
				answers, err := n[1].topic(t).Ask(t.Context())
				require.NoError(t, err)
				require.Len(t, answers, 3)
				for _, a := range answers {
					require.NoError(t, a.Err)
					require.Equal(t, own.Fingerprint, a.Digest.Fingerprint)
				}
			})
		})
	}
}

func TestForwarderRejectsBadRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		hub := c.start()
		n := c.spokes(hub, 2)
		_, err := n[0].digests.request(t.Context(), hub.host.ID(), n[1].self, digestQuery{topic: "other"})
		require.ErrorIs(t, err, errLacksTopic)
		_, err = n[0].digests.request(t.Context(), hub.host.ID(), gossipstate.ID{1}, digestQuery{topic: "main"})
		require.ErrorContains(t, err, "reset")

		stream, err := n[0].host.NewStream(t.Context(), hub.host.ID(), hub.forwardProtocol())
		require.NoError(t, err)
		_, err = stream.Write([]byte{1, 0})
		require.NoError(t, err)
		within(t, time.Second, "the short ID is counted", func() bool { return hub.count(CountDropped, "malformed") == 1 })
	})
}

func TestFrozenMemberDelaysNoOtherConfirmation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		hub := c.start()
		frozen := c.spokes(hub, 3)[0]
		c.freeze(frozen, 15*time.Second)
		began := time.Now()
		require.Equal(t, [2]int{2, 3}, hub.confirmWrite(t, "red", 2))
		require.Less(t, time.Since(began), 200*time.Millisecond)

		answers, err := hub.topic(t).Ask(t.Context())
		require.NoError(t, err)
		require.Less(t, time.Since(began), askSilence+time.Second)
		require.Len(t, answers, 3)
		for _, a := range answers {
			require.Equal(t, a.Peer == frozen.host.ID(), a.Err != nil, "%v", a.Err)
		}
	})
}

func TestRepeatedQueriesStayWithinTheSyncRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.latency = time.Millisecond
		a := c.start()
		b := c.spokes(a, 1)[0]
		began := time.Now()
		for range 3 * syncer.MaxRequests {
			answers, err := a.topic(t).Ask(t.Context())
			require.NoError(t, err)
			require.NoError(t, answers[0].Err)
		}
		require.Less(t, time.Since(began), 5*time.Second)
		require.Zero(t, b.count(CountSync, "refused"))
	})
}

func TestSyncCostIgnoresTopicsThatThePeerLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		hub, topics := c.start(), []string{"main"}
		for i := range wire.MaxTopics - 2 {
			topics = append(topics, fmt.Sprint("topic-", i))
		}
		few, many := c.spokes(hub, 1)[0], c.spokes(hub, 1, holderOf(topics...))[0]
		for _, n := range c.nodes {
			n.opensNoSyncs(t)
		}
		sent := func(n *node) int {
			before := n.count(CountSyncBytes, "out")
			n.syncNow(t, hub)
			return int(n.count(CountSyncBytes, "out") - before)
		}
		require.Equal(t, sent(few), sent(many))
	})
}
