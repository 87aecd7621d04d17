package replica

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/discovery/conns"
)

func trustingMembers() nodeOption { return withConfig(func(c *Config) { c.Liveness.Trusting = true }) }

func expectingPeers() nodeOption {
	return withConfig(func(c *Config) { c.ExpectsPeers = func(bool) bool { return true } })
}

func allInState(t *testing.T, state ContactState, nodes ...*node) func() bool {
	return func() bool {
		return !slices.ContainsFunc(nodes, func(n *node) bool { return n.topic(t).Contact().State != state })
	}
}

// isolate separates side from all other nodes, including those that start later.
func (c *cluster) isolate(side []*node) {
	inSide := func(index int) bool { return slices.ContainsFunc(side, func(n *node) bool { return n.index == index }) }
	c.blocked.Store(new(func(from, to int) bool { return inSide(from) != inSide(to) }))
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
			<-c.start(dialable(), expectingPeers()).Ready()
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
				c.settle()
				require.Condition(t, allInState(t, ContactCurrent, c.nodes...))

				few, most, began := c.nodes[:size.few], c.nodes[size.few:], time.Now()
				members, follower := c.nodes, c.start(asFollower())
				c.connect(follower, few[0])
				follower.awaitState(t, time.Minute, ContactCurrent)
				c.isolate(most)
				within(t, time.Minute, "the small side is cut off", allInState(t, ContactCutOff, few...))
				t.Log("cut off after", time.Since(began))
				most[0].set(t, "color", "red")
				time.Sleep(80 * time.Second)
				require.Condition(t, allInState(t, ContactCutOff, few...))
				require.Condition(t, allInState(t, ContactCurrent, most...))

				c.partition(nil)
				require.NoError(t, few[0].connect(t.Context(), conns.Sync, most[0].self))
				within(t, 30*time.Second, "all are current", allInState(t, ContactCurrent, members...))
				require.Equal(t, "red", few[size.few-1].get(t, "color"))
			})
		})
	}
}

func TestNodeThatSyncsOnlyWithACutOffNodeIsNotCurrent(t *testing.T) {
	for _, trusted := range []bool{true, false} {
		t.Run(fmt.Sprint("trusted=", trusted), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, trust := newCluster(t), withConfig(func(c *Config) {
					c.Liveness.Trusting, c.Open, c.Secret = trusted, false, "correct horse battery staple" // an open network writes off the silent
				})
				nodes := c.ring(5, trust)
				time.Sleep(time.Minute) // establishes the members
				c.isolate(nodes[1:])
				nodes[0].awaitState(t, time.Minute, ContactCutOff)

				joiner := c.start(trust, expectingPeers())
				c.connect(joiner, nodes[0])
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
				defer cancel()
				_, err := nodes[0].topic(t).AwaitContact(ctx, ContactCurrent)
				require.ErrorIs(t, err, context.DeadlineExceeded)
				require.False(t, joiner.topic(t).Contact().WasCurrent)

				c.partition(nil)
				require.NoError(t, nodes[0].connect(t.Context(), conns.Sync, nodes[1].self))
				within(t, time.Minute, "all are current", allInState(t, ContactCurrent, c.nodes...))
			})
		})
	}
}

// firstSnapshot returns the keys that a watch yields before Synced, or its error.
func firstSnapshot(watch iter.Seq2[Event, error]) (keys []string, seq uint64, err error) {
	for e, err := range watch {
		if err != nil || e.Kind == Synced {
			return keys, e.Seq, err
		}
		if e.Kind == Put {
			keys = append(keys, e.New.Key)
		}
	}
	panic("a watch ends with an error")
}

func TestResumeOnANewDiskWaitsForAllKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		nodes := slices.SortedFunc(slices.Values(c.ring(3, trustingMembers())), func(a, b *node) int {
			return a.self.Compare(b.self) // the smaller owner syncs first
		})
		for i := range 200 { // enough that their recovery outlasts the sync
			nodes[0].set(t, fmt.Sprint("own/", i), strings.Repeat("x", 2000))
		}
		nodes[1].set(t, "a", "1")
		nodes[1].set(t, "b", "1")
		c.agree(nodes...)
		want, since, err := firstSnapshot(nodes[0].topic(t).Watch(t.Context(), ""))
		require.NoError(t, err)
		nodes[0].kill()
		time.Sleep(2 * time.Second)

		n := c.start(trustingMembers(), expectingPeers(), withKey(nodes[0].key))
		<-n.Ready()
		n.set(t, "b", "written before the sync")
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		_, recent, err := firstSnapshot(n.topic(t).Watch(ctx, ""))
		require.NoError(t, err)
		_, _, err = firstSnapshot(n.topic(t).Resume(ctx, "", recent))
		require.NoError(t, err, "a reader of this process has seen nothing newer")

		time.AfterFunc(time.Minute, func() { n.reach(nodes[1]) })
		got, _, err := firstSnapshot(n.topic(t).Resume(ctx, "", since))
		require.NoError(t, err)
		require.Equal(t, want, got)

		n.lose()
		n.awaitState(t, time.Minute, ContactCutOff)
		got, _, err = firstSnapshot(n.topic(t).Resume(ctx, "", since))
		require.NoError(t, err, "the node has been current")
		require.Equal(t, want, got)
	})
}
