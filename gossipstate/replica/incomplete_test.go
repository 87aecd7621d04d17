package replica

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/memory"
)

func TestARejectedCopyIsNotFetchedAgain(t *testing.T) {
	for name, role := range map[string]nodeOption{"member": withoutRumors(), "follower": asFollower()} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const size = 15 * 60_000
				c := newCluster(t)
				authority, _ := c.admitted(0)
				authority.large(t, "doc/", 15)
				small := c.start(underAuthorities(authority.key), role)
				small.limitMemory(t, size/2)
				authority.grant(t, small)
				small.reach(authority)
				within(t, time.Minute, "it rejects the copy", func() bool { return len(small.room(t).Refused) == 1 })
				time.Sleep(10 * time.Second)

				before := small.syncBytes()
				time.Sleep(2*memory.RejectedFor + time.Minute)
				require.Less(t, small.syncBytes()-before, size, "while it is unchanged")
				for i := range 200 {
					authority.set(t, "counter", fmt.Sprint(i))
					time.Sleep(time.Second)
				}
				require.Less(t, small.syncBytes()-before, 7*size, "with a backoff while it changes")

				authority.deleteLarge(t, "doc/", 15)
				within(t, 2*memory.RejectedFor, "the rest arrives", func() bool { return small.get(t, "counter") == "199" })
			})
		})
	}
}

func (n *node) isCurrent(t *testing.T) bool { return n.topic(t).Contact().State == ContactCurrent }

func TestAFullReplicaIsNeitherCurrentNorASourceWhileTheWriterRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		writer, full := c.start(), c.start()
		c.connect(full, writer)
		time.Sleep(time.Minute)
		full.limitMemory(t, 100_000)
		writer.large(t, "doc/", 3)
		within(t, time.Minute, "it rejects the copy", func() bool { return len(full.room(t).Refused) == 1 })
		require.Equal(t, ContactCutOff, full.topic(t).Contact().State)
		_, topics := full.backUp(t)
		require.ErrorContains(t, topics[0].Missing, "state.max_memory is full")

		c.blocked.Store(new(func(from, to int) bool { return min(from, to) == 0 && max(from, to) > 1 })) // only full reaches the writer
		joiner, follower := c.start(), c.start(asFollower())
		c.connect(joiner, full)
		c.connect(follower, full)
		for range 20 { // longer than memory.LackingFor
			time.Sleep(time.Minute)
			require.False(t, full.isCurrent(t))
			require.False(t, joiner.isCurrent(t))
			require.False(t, follower.isCurrent(t))
		}

		writer.crash()
		within(t, time.Minute, "no running node has more", func() bool { return full.isCurrent(t) && joiner.isCurrent(t) })
		_, topics = full.backUp(t)
		require.NoError(t, topics[0].Missing)
	})
}

func TestARejectedCopyCountsWhileAnyHolderRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const forgetAfter = 3 * time.Minute
		c := newCluster(t)
		// No node adopts the writer's keys, so it is never forgotten.
		config := withConfig(func(cfg *Config) { cfg.Keep, cfg.Liveness.ForgetAfter = false, forgetAfter })
		writer, other, full := c.start(config), c.start(config), c.start(config)
		c.connect(full, writer)
		c.connect(other, writer)
		c.connect(full, other)
		writer.set(t, "small", "fits")
		time.Sleep(time.Minute)
		full.limitMemory(t, 100_000)
		writer.large(t, "doc/", 3)
		time.Sleep(time.Minute)

		writer.kill()
		for range 4 * forgetAfter / time.Second {
			time.Sleep(time.Second)
			require.Len(t, full.room(t).Refused, 1, "another holder still has the copy")
		}

		other.kill()
		within(t, time.Minute, "it no longer lacks the copy", func() bool { return len(full.room(t).Refused) == 0 })
		require.Equal(t, "fits", full.get(t, "small"))
	})
}

func TestAReplicaWithRoomIsCurrentOnceItHasWhatRunningMembersOffer(t *testing.T) {
	for name, otherHasIt := range map[string]bool{"no member has the copy": false, "another member has it": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				writer, other, full := c.start(), c.start(), c.start()
				c.line(writer, other, full, writer)
				c.agree(writer, other, full)
				full.limitMemory(t, 100_000)
				if !otherHasIt {
					other.limitMemory(t, 100_000)
				}
				writer.large(t, "doc/", 3)
				within(t, time.Minute, "it rejects the copy", func() bool { return len(full.room(t).Refused) == 1 })
				time.Sleep(time.Minute)
				require.NoError(t, writer.Leave(t.Context()))
				writer.kill()

				other.limitMemory(t, 1<<20)
				full.limitMemory(t, 1<<20)
				within(t, 30*time.Second, "both are current", func() bool { return full.isCurrent(t) && other.isCurrent(t) })
				require.Equal(t, otherHasIt, full.get(t, "doc/2") != "")
				_, topics := full.backUp(t)
				require.NoError(t, topics[0].Missing)
			})
		})
	}
}
