package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func TestJoinReachesEachNodeAboutOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes = 12
		c := newCluster(t)
		for i := range nodes {
			n := c.start()
			for _, other := range c.nodes[max(0, i-4):i] {
				c.connect(n, other)
			}
		}
		time.Sleep(time.Minute)
		applied, stale := c.count(CountApplied, "rumor"), c.count(CountDropped, "stale")
		c.connect(c.start(), c.nodes[0])
		time.Sleep(30 * time.Second)
		require.True(t, c.equal(c.nodes...))
		applied, stale = c.count(CountApplied, "rumor")-applied, c.count(CountDropped, "stale")-stale
		require.GreaterOrEqual(t, applied, uint64(nodes-1))
		require.Less(t, stale, applied/2)
	})
}

// The chain is: a node, another, one that takes no news, a node, and a follower.
func TestChangeOnMembersReachesAllKindsOfPeersWithoutASync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		writer := c.start()
		for _, options := range [][]nodeOption{nil, {withoutNews()}, nil, {asFollower()}} {
			last := c.nodes[len(c.nodes)-1]
			c.connect(c.start(options...), last)
		}
		time.Sleep(time.Minute)
		synced := c.count(CountApplied, "sync") + c.count(CountApplied, "pull")
		writer.inLoop(t, func(tb *loop) { require.NoError(t, tb.holder.Announce("tag/rack", "7", time.Now())) })
		time.Sleep(10 * c.latency)
		for _, n := range c.nodes {
			require.Equal(t, writer.digest(t, wire.Members, writer.self), n.digest(t, wire.Members, writer.self))
		}
		require.Equal(t, synced, c.count(CountApplied, "sync")+c.count(CountApplied, "pull"))
	})
}
