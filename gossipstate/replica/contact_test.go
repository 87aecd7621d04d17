package replica

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func trustingMembers() nodeOption { return withConfig(func(c *Config) { c.Liveness.Trusting = true }) }

func allInState(t *testing.T, state ContactState, nodes ...*node) func() bool {
	return func() bool {
		return !slices.ContainsFunc(nodes, func(n *node) bool { return n.topic(t).Contact().State != state })
	}
}

func TestContactOfNewHoldersWhileTheEarlierOneIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, st := newCluster(t), openStore(t, t.TempDir())
		hub := c.start(holderOf("lobby"))
		old := c.spokes(hub, 1, dialable(), withStore(st))[0]
		require.Equal(t, ContactCurrent, old.topic(t).Contact().State)
		old.set(t, "color", "red")
		require.NoError(t, old.Leave(t.Context()))
		old.kill()

		fresh := c.spokes(hub, 2, dialable())
		require.Condition(t, allInState(t, ContactSyncing, fresh...))
		require.Equal(t, []string{old.host.ID().String()}, fresh[0].topic(t).Contact().Missing)

		old = c.spokes(hub, 1, dialable(), withStore(st), withKey(old.key))[0]
		within(t, 5*time.Second, "all are current", allInState(t, ContactCurrent, old, fresh[0], fresh[1]))
		require.Equal(t, "red", fresh[1].get(t, "color"))
	})
}

func TestContactOfHoldersThatStartATopicTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		hub := c.start(holderOf("lobby"))
		for range 8 {
			<-c.start(dialable(), withConfig(func(c *Config) { c.ExpectsPeers = func(bool) bool { return true } })).Ready()
		}
		require.Condition(t, allInState(t, ContactSyncing, c.nodes[1:]...))
		for _, n := range c.nodes[1:] {
			c.connect(n, hub)
		}
		within(t, 10*time.Second, "all are current", allInState(t, ContactCurrent, c.nodes[1:]...))
	})
}

func TestContactDuringAPartition(t *testing.T) {
	for _, size := range []struct{ all, few int }{{3, 1}, {20, 4}} {
		t.Run(fmt.Sprint(size.all), func(t *testing.T) {
			if testing.Short() && size.all > 3 {
				t.Skip("large")
			}
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				for range size.all {
					c.start(dialable(), trustingMembers())
				}
				for i, n := range c.nodes {
					c.connect(n, c.nodes[(i+1)%size.all])
					c.connect(n, c.nodes[(i+2)%size.all])
				}
				time.Sleep(10 * time.Second)
				require.Condition(t, allInState(t, ContactCurrent, c.nodes...))

				few, most, began := c.nodes[:size.few], c.nodes[size.few:], time.Now()
				c.partition(func(i int) int { return min(i/size.few, 1) })
				within(t, time.Minute, "the small side is cut off", allInState(t, ContactCutOff, few...))
				t.Log("cut off after", time.Since(began))
				most[0].set(t, "color", "red")
				time.Sleep(80 * time.Second)
				require.Condition(t, allInState(t, ContactCutOff, few...))
				require.Condition(t, allInState(t, ContactCurrent, most...))

				c.partition(nil)
				require.NoError(t, few[0].connect(t.Context(), most[0].self))
				within(t, 30*time.Second, "all are current", allInState(t, ContactCurrent, c.nodes...))
				require.Equal(t, "red", few[size.few-1].get(t, "color"))
			})
		})
	}
}
