package replica

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// pullNetworks runs test on eight nodes that all pull, and on eight of which every second one does. Each node is connected to the
// next two in a ring, so news needs several hops.
func pullNetworks(t *testing.T, test func(t *testing.T, c *cluster)) {
	for name, every := range map[string]int{"all pull": 1, "mixed": 2} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				c.ring(8, withConfig(func(cfg *Config) { cfg.PullOnly = len(c.nodes)%every == 0 }))
				test(t, c)
			})
		})
	}
}

func TestPullOnlyNodesReplicateWithoutRumorsOrSuspicions(t *testing.T) {
	pullNetworks(t, func(t *testing.T, c *cluster) {
		for i := range 24 { // neighbours never agree during these writes
			c.nodes[i%len(c.nodes)].set(t, fmt.Sprint("key/", i), "value")
			time.Sleep(500 * time.Millisecond)
		}
		within(t, 30*time.Second, "all agree", func() bool { return c.equal(c.nodes...) })

		for _, writer := range c.nodes[:2] {
			for _, n := range c.nodes { // WaitSeen dials every member, and these advertise no addresses
				writer.host.Peerstore().AddAddrs(n.host.ID(), n.host.Addrs(), time.Hour)
			}
			value := fmt.Sprint("of node ", writer.index)
			written := writer.set(t, "color", value)
			require.Equal(t, writer.cfg.PullOnly, written.PeersSent == 0)
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			seen, of, err := writer.topic(t).WaitSeen(ctx, writer.digest(t, "main", writer.self).Version, -1)
			cancel()
			require.NoError(t, err)
			require.Equal(t, []int{7, 7}, []int{seen, of})
			for _, n := range c.nodes {
				require.Equal(t, value, n.get(t, "color"))
			}
		}

		time.Sleep(20 * time.Second) // longer than an indirectly monitored member may be silent
		for _, n := range c.nodes {
			requireStatus(t, "alive", n, c.nodes...)
			require.Zero(t, n.count(CountTransition, "suspect"))
			require.Equal(t, n.cfg.PullOnly, len(n.pubsub.GetTopics()) == 0)
			require.Equal(t, n.cfg.PullOnly, n.published() == 0)
			require.Equal(t, n.cfg.PullOnly, n.count(CountApplied, "rumor") == 0)
		}
	})
}

func TestPullOnlyNodesFollowACrashAJoinAndALeave(t *testing.T) {
	pullNetworks(t, func(t *testing.T, c *cluster) {
		crashed, others := c.nodes[0], c.nodes[1:]
		crashed.crash()
		deadEverywhere(t, 30*time.Second, crashed, others...)

		joiner := c.start(withConfig(func(cfg *Config) { cfg.PullOnly = true }))
		c.connect(joiner, others[0])
		c.connect(joiner, others[1])
		everywhere := func(status string) {
			for _, n := range others {
				within(t, 30*time.Second, "the joiner is "+status, func() bool { return n.status(t, joiner) == status })
			}
		}
		everywhere("alive")
		require.NoError(t, joiner.Leave(t.Context()))
		joiner.kill()
		everywhere("left")
		for _, n := range others {
			requireStatus(t, "alive", n, others...)
			require.EqualValues(t, 1, n.count(CountTransition, "dead"))
		}
	})
}
