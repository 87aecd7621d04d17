package replica

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/memory"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// large writes the given number of 60 KB values, each in its own rumor.
func (n *node) large(t *testing.T, prefix string, count int) {
	t.Helper()
	for i := range count {
		n.set(t, fmt.Sprint(prefix, i), strings.Repeat("x", 60_000))
	}
}

// swallow applies a's state on members and main to the node.
func (n *node) swallow(t *testing.T, a *author) {
	t.Helper()
	for _, topic := range []string{"members", "main"} {
		_, err := n.take(t, topic, a.update(topic))
		require.NoError(t, err)
	}
	n.inLoop(t, func(tb *loop) { require.LessOrEqual(t, tb.view.Memory.Footprint(), n.cfg.MaxMemory) })
}

func (n *node) holds(t *testing.T, a *author) (held bool) {
	t.Helper()
	n.inLoop(t, func(tb *loop) { _, _, held = tb.topics["main"].State.Digest(a.id) })
	return held
}

func TestOwnerFloodEvictsNoEstablishedOwnerAndIsSoonForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		small := withConfig(func(c *Config) { c.MaxMemory = 4 << 20 })
		n, old := c.start(small), c.start()
		c.connect(n, old)
		old.large(t, "before/", 5)
		time.Sleep(2 * time.Minute)

		var flood []*author
		for range 40 { // 4.9 MB
			a := newAuthor(t)
			a.write(t, "main", gossipstate.Mutation{Key: "~/a", Value: make([]byte, 60_000)}, gossipstate.Mutation{Key: "~/b", Value: make([]byte, 60_000)})
			n.swallow(t, a)
			flood = append(flood, a)
		}
		require.NotZero(t, n.count(CountDropped, "replica_full"))
		require.Zero(t, n.count(CountForget, "no_room"), "new owners take nothing from one another")
		require.True(t, n.holds(t, flood[0]))
		require.False(t, n.holds(t, flood[39]))

		time.Sleep(90 * time.Second)
		last := flood[39]
		last.set(t, "~/a", "b") // it has lived longer than the others and takes little memory
		last.set(t, "~/b", "b")
		n.swallow(t, last)
		old.large(t, "after/", 10)
		within(t, time.Minute, "who was there before finds room", func() bool { return n.get(t, "after/9") != "" })
		require.NotZero(t, n.count(CountForget, "no_room"))
		require.NotEmpty(t, n.get(t, "before/0"))
		n.inLoop(t, func(tb *loop) {
			for _, e := range tb.topics["main"].recent.events.All() {
				if old := e.event.Old; old.Entry != nil {
					_, _, held := tb.topics["main"].State.Digest(old.Owner)
					require.True(t, held, "an event keeps %s of an owner who made room", old.Entry.Key)
				}
			}
		})

		time.Sleep(7 * time.Minute) // the flood's owners send no beats
		n.inLoop(t, func(tb *loop) {
			for _, item := range tb.view.Members().State.Items() {
				require.Contains(t, []gossipstate.ID{n.self, old.self}, item.Owner, "the rest of the flood is evicted too")
			}
		})
	})
}

func TestOwnerFloodWithAFalseAgeEvictsNoOtherOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		n := c.start(withConfig(func(c *Config) { c.MaxMemory = 4 << 20 }))
		dead := newAuthor(t)
		for range 2 { // the owner stays alive for ten minutes
			dead.set(t, "~/k", "v")
			dead.write(t, "members")
			n.swallow(t, dead)
			time.Sleep(10 * time.Minute)
		}
		time.Sleep(5 * time.Minute)
		for range 20 { // 2.4 MB, of owners that were last heard yesterday
			a := newAuthor(t)
			a.write(t, "main", gossipstate.Mutation{Key: "~/a", Value: make([]byte, 60_000)}, gossipstate.Mutation{Key: "~/b", Value: make([]byte, 60_000)})
			n.receiveAged(t, a, 23*time.Hour)
		}
		time.Sleep(7 * time.Minute)
		require.NotZero(t, n.count(CountForget, "no_room"))
		require.True(t, n.holds(t, dead))
	})
}

// receiveAged gives the node the state of an owner, from a peer that last heard it at the given age.
func (n *node) receiveAged(t *testing.T, a *author, age time.Duration) {
	t.Helper()
	for _, topic := range []string{"members", "main"} {
		v, err := wire.Verify(wire.Domain{Network: n.cfg.Network, Topic: topic}, a.update(topic))
		require.NoError(t, err)
		n.inLoop(t, func(tb *loop) {
			_, _, err = tb.holder.Receive(tb.view.Topic(topic), &v, holder.Arrival{From: n.self, Cause: holder.CauseSync, Age: age}, time.Now())
		})
		require.NoError(t, err)
	}
}

// Nodes admit different parts of a flood, and fetch each other's parts once an eviction has freed memory.
func TestLateOwnersOfAnEvictedFloodAreEvictedWithoutANewDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t).start(withConfig(func(c *Config) { c.MaxMemory = 4 << 20 }))
		time.Sleep(time.Second)
		owner := func() *author {
			a := newAuthor(t)
			a.set(t, "~/a", strings.Repeat("x", 60_000))
			return a
		}
		for range 10 {
			n.swallow(t, owner())
		}
		late := owner()
		time.Sleep(7 * time.Minute)
		require.EqualValues(t, 10, n.count(CountForget, "no_room"))

		recent := owner()
		n.receiveAged(t, late, 7*time.Minute)
		n.receiveAged(t, recent, time.Minute)
		require.True(t, n.holds(t, late))
		time.Sleep(90 * time.Second)
		require.False(t, n.holds(t, late))
		require.True(t, n.holds(t, recent))
	})
}

func TestRestartedNodeDoesNotEvictSilentEstablishedOwners(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		st := openStore(t, t.TempDir())
		small := withConfig(func(c *Config) { c.MaxMemory = 4 << 20 })
		n, asleep := c.start(small, withStore(st)), c.start()
		c.connect(n, asleep)
		asleep.large(t, "old/", 5) // more than silent owners may take
		within(t, 5*time.Second, "both agree", func() bool { return c.equal(n, asleep) })
		time.Sleep(30 * time.Minute)
		asleep.crash()
		n.kill()
		time.Sleep(10 * time.Minute)
		again := c.start(small, withKey(n.key), withStore(st), withFirstSync(0))
		time.Sleep(10 * time.Minute)
		require.NotEmpty(t, again.get(t, "old/0"))
		require.Zero(t, again.count(CountForget, "no_room"))
	})
}

func TestRestartDoesNotDelayForgettingAnOwnerFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		st := openStore(t, t.TempDir())
		small := withConfig(func(c *Config) { c.MaxMemory = 4 << 20 })
		n := c.start(small, withStore(st))
		var flood []*author
		for range 10 { // more than silent owners may take, but there is space for others
			a := newAuthor(t)
			a.set(t, "~/a", strings.Repeat("x", 60_000))
			n.swallow(t, a)
			flood = append(flood, a)
			time.Sleep(time.Second)
		}
		n.kill()
		time.Sleep(10 * time.Minute)
		again := c.start(small, withKey(n.key), withStore(st), withFirstSync(0))
		time.Sleep(4 * time.Minute)
		require.True(t, again.holds(t, flood[9]), "those who live need time to be heard")
		time.Sleep(3 * time.Minute)
		for _, a := range flood {
			require.False(t, again.holds(t, a))
		}
	})
}

// In a large network, most members are heard less often than a flood is evicted from an open one.
func TestTrustedNetworkKeepsMembersForABackgroundPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t).start(withConfig(func(c *Config) { c.MaxMemory, c.Liveness.Trusting = 16<<20, true }))
		time.Sleep(time.Second)
		writer := newAuthor(t)
		writer.set(t, "shared", "v")
		n.swallow(t, writer)
		const members = 2000 // each is heard once in 15 minutes
		var last *author
		for range members {
			last = newAuthor(t)
			last.set(t, "~/k", "v")
			n.swallow(t, last)
		}
		time.Sleep(14 * time.Minute)
		require.Zero(t, n.count(CountForget, "no_room"))

		time.Sleep(4 * time.Minute)
		require.EqualValues(t, members, n.count(CountForget, "no_room"))
		require.Equal(t, "v", n.get(t, "shared"))
		n.swallow(t, last)
		require.False(t, n.holds(t, last), "a peer's copy brought an evicted member back")
	})
}

func TestOwnerForgottenByOnePeerCausesNoExtraSyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, b := c.start(), c.start()
		c.connect(a, b)
		dead := newAuthor(t)
		dead.set(t, "~/k", "v")
		a.swallow(t, dead)
		within(t, 5*time.Second, "b holds it, too", func() bool { return b.holds(t, dead) })
		b.inLoop(t, func(tb *loop) { forgetNow(tb, dead.id) })
		time.Sleep(5 * time.Minute)
		before := a.count(CountSync, "equal")
		time.Sleep(10 * time.Minute)
		shortest := a.cfg.AntiEntropy * 3 / 4 // the interval between periodic syncs has jitter
		require.LessOrEqual(t, a.count(CountSync, "equal")-before, uint64(10*time.Minute/shortest))
	})
}

func TestOwnersRejectedByAFullNodeAreNotResentRepeatedly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		small := withConfig(func(c *Config) { c.MaxMemory = 4 << 20 })
		a, b := c.start(small, withoutRumors()), c.start(small, withoutRumors())
		c.connect(a, b)
		a.set(t, "color", "teal")
		within(t, 5*time.Second, "b has it", func() bool { return b.get(t, "color") == "teal" })
		time.Sleep(time.Minute)
		a.opened(t)
		b.opened(t)
		for i := range 1200 { // half of these owners fill one node's budget
			n := a
			if i%2 == 0 {
				n = b
			}
			author := newAuthor(t)
			author.set(t, "~/k", strings.Repeat("x", 4000))
			n.swallow(t, author)
		}
		a.inLoop(t, func(tb *loop) { require.True(t, tb.view.Memory.NearlyFull()) })
		a.set(t, "color", "red")
		within(t, 5*time.Second, "b has the change", func() bool { return b.get(t, "color") == "red" })

		// The nodes never converge, so they keep syncing, and how often depends on random jitter. Each sync needs about 100 KB to find
		// the difference. The state that a node has rejected is another 130 KB, and that of the other's owners over 2 MB.
		syncs := func() uint64 { return c.count(CountSync, "equal") + c.count(CountSync, "repaired") }
		rejected := func() uint64 { return c.count(CountDropped, "replica_full") + c.count(CountDropped, "owner_unknown") }
		bytesBefore, syncsBefore, rejectedBefore := a.syncBytes(), syncs(), rejected()
		time.Sleep(time.Minute)
		require.Greater(t, syncs(), syncsBefore)
		require.Less(t, (a.syncBytes()-bytesBefore)/int(syncs()-syncsBefore), 128<<10, "bytes per sync")
		require.Equal(t, rejectedBefore, rejected(), "no state is received and rejected again")
	})
}

func TestMemberWhoseDescriptionGrowsStaysAliveOnAFullNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		full, other := c.start(), c.start()
		c.connect(full, other)
		other.large(t, "k", 1)
		within(t, 5*time.Second, "both agree", func() bool { return c.equal(full, other) })
		full.inLoop(t, func(tb *loop) { tb.view.Memory.Limit = tb.view.Memory.Footprint() })
		require.NoError(t, other.Describe(t.Context(), Description{Name: "hal", Agent: "x"}))
		other.renewIn(t, 5)
		time.Sleep(time.Minute)
		require.Equal(t, "alive", full.status(t, other))
		require.Equal(t, "hal", full.member(t, other).Name)

		stranger := newAuthor(t)
		_, err := full.take(t, "members", stranger.update("members"))
		require.NoError(t, err)
		require.Zero(t, full.digest(t, "members", stranger.id), "for nobody else there is more room")
	})
}

func TestChangeRejectedByAFullNodeIsNotResentRepeatedly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		full := c.start(withConfig(func(c *Config) { c.MaxMemory = 4 << 20 }), withoutRumors())
		other := c.start()
		c.connect(full, other)
		for range 4 {
			filler := c.start()
			c.connect(filler, other)
			filler.large(t, fmt.Sprint(filler.index, "/"), 16)
		}
		writer := c.start()
		c.connect(writer, other)
		writer.large(t, "before/", 3)
		within(t, 20*time.Second, "all agree", func() bool { return c.equal(c.nodes...) })
		writer.large(t, "after/", 6)
		within(t, 20*time.Second, "the other one has it", func() bool { return other.get(t, "after/5") != "" })
		time.Sleep(30 * time.Second)
		require.NotZero(t, full.count(CountDropped, "replica_full"))
		before := full.syncBytes()
		time.Sleep(4 * time.Minute)
		require.Less(t, full.syncBytes()-before, 3<<20, "an owner's 960 KB come once or twice more, not with every sync")

		for i := range 5 {
			_, err := writer.topic(t).Delete(t.Context(), fmt.Sprint("after/", i), WriteOptions{})
			require.NoError(t, err)
		}
		within(t, 2*memory.RejectedFor, "there is room for what is left", func() bool { return full.get(t, "after/5") != "" })
	})
}

func TestReplicationContinuesAfterMemoryIsReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		n, other := c.start(), c.start()
		c.connect(other, n)
		other.set(t, "color", "teal")
		within(t, 5*time.Second, "both agree", func() bool { return c.equal(n, other) })
		gone := newAuthor(t)
		gone.set(t, "~/k", "v")
		gone.plant(t, n, other)
		for _, each := range c.nodes {
			each.inLoop(t, func(tb *loop) { forgetNow(tb, gone.id) })
		}
		time.Sleep(3 * holder.CleanupEvery) // the second cleanup releases the memory
		other.set(t, "color", "red")
		within(t, 5*time.Second, "both agree", func() bool { return n.get(t, "color") == "red" && c.equal(n, other) })
	})
}
