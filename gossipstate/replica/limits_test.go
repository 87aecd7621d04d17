package replica

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func withLargeState() nodeOption {
	return withConfig(func(cfg *Config) { cfg.LargeState, cfg.MaxMemory = true, 256<<20 })
}

// numberedKeys are n writes of size bytes each.
func numberedKeys(n, size int) []gossipstate.Mutation {
	all := make([]gossipstate.Mutation, n)
	for i := range all {
		all[i] = gossipstate.Mutation{Key: fmt.Sprintf("k/%06d", i), Value: make([]byte, size)}
	}
	return all
}

func TestAWriteBeyondTheSmallestLimitsNamesTheMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		writer, large := c.start(withLargeState()), c.start(withLargeState())
		small := c.machine(withConfig(func(cfg *Config) { cfg.Description.Name = "small" }))
		c.line(writer, large, small.node)
		writer.mustWrite(t, numberedKeys(wire.MaxEntries, 1)...)
		c.agree(writer, large, small.node)

		_, err := writer.topic(t).Set(t.Context(), "more", nil, WriteOptions{})
		var limited *LimitedError
		require.ErrorAs(t, err, &limited)
		require.ErrorAs(t, err, new(*gossipstate.QuotaError))
		require.Equal(t, []LimitingMember{{small.host.ID(), "small"}}, limited.Members)
		require.ErrorContains(t, err, `the limit is 4096 because these members accept no more: "small"`)
		require.True(t, writer.room(t).Quotas[0].NearlyFull())

		small.options = append(small.options, withLargeState())
		small.restart()
		c.connect(small.node, large)
		within(t, time.Minute, "the quota rises", func() bool { return len(writer.room(t).Limiting) == 0 })
		writer.set(t, "more", "x")
		c.agree(writer, large, small.node)
		require.False(t, writer.room(t).Quotas[0].NearlyFull())
	})
}

func TestASmallMemberThatJoinsLaterReceivesAllButTheLargeOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		writer, other := c.start(withLargeState(), withoutRumors()), c.start(withLargeState(), withoutRumors())
		c.connect(writer, other)
		writer.mustWrite(t, numberedKeys(wire.MaxEntries+1, 1)...)
		other.set(t, "color", "teal")
		c.agree(writer, other)
		small := c.start(withoutRumors())
		c.connect(small, writer)
		within(t, time.Minute, "it joins", func() bool { return small.get(t, "color") == "teal" && len(writer.room(t).Limiting) == 1 })
		time.Sleep(time.Minute)
		faults := small.count(CountDropped, "too_large")
		small.set(t, "from", "small")
		writer.set(t, "k/000000", "y")
		within(t, time.Minute, "both go on", func() bool { return other.get(t, "from") == "small" && other.get(t, "k/000000") == "y" })
		time.Sleep(time.Minute)
		require.Equal(t, faults, small.count(CountDropped, "too_large"), "a member is not sent what it would reject")
		_, err := writer.topic(t).Set(t.Context(), "more", nil, WriteOptions{})
		require.ErrorAs(t, err, new(*LimitedError))
		require.Contains(t, small.load(t, writer.export(t, ExportOptions{}), false), ImportRefused)
	})
}

// Without -short the state takes two sync sessions.
func TestALargeOwnerSurvivesJoinRestartExportAndLoss(t *testing.T) {
	size := 4000
	if testing.Short() {
		size = 500
	}
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		owner := c.machine(withLargeState())
		owner.set(t, "first", "x")
		early := owner.restart()
		owner.mustWrite(t, numberedKeys(5000, size)...)
		owner.restart()
		require.Len(t, owner.get(t, "k/004999"), size)

		joiner := c.machine(withLargeState())
		follower := c.start(asFollower(), withConfig(func(cfg *Config) { cfg.MaxMemory = 256 << 20 }))
		c.line(owner.node, joiner.node, follower)
		within(t, 2*time.Minute, "all hold the same", func() bool { return c.equal(owner.node, joiner.node, follower) })
		follower.kill()

		importer := c.start(withLargeState(), withFirstSync(0))
		require.Equal(t, repeated(ImportApplied, 3), importer.load(t, joiner.export(t, ExportOptions{}), false))
		require.Len(t, importer.get(t, "k/004999"), size)

		owner.bootFrom(early)
		c.connect(owner.node, joiner.node)
		within(t, 2*time.Minute, "it recovers its writes", func() bool { return len(owner.get(t, "k/004999")) == size })
	})
}

func TestAStartWithLowerLimitsKeepsTheLastCopyOfAWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, key := newCluster(t), withKey(newKey(t))
		holder, writer := c.machine(key, withLargeState()), c.start(withLargeState())
		writer.mustWrite(t, numberedKeys(wire.MaxEntries+1, 1)...)
		c.connect(holder.node, writer)
		hasAll := func() bool { return len(holder.listKeys(t, ListOptions{})) == wire.MaxEntries+1 }
		within(t, time.Minute, "the holder has the keys", hasAll)
		writer.kill()
		holder.halt()
		mistaken := openStore(t, holder.dir)
		require.ErrorIs(t, c.start(key, withStore(mistaken)).ended(t, time.Minute), wire.ErrTooLarge)
		require.NoError(t, mistaken.Close())
		holder.boot()
		within(t, time.Minute, "the holder still has the keys", hasAll)
	})
}

func TestANodeDoesNotStartOnOwnStateBeyondItsLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, key := newCluster(t), withKey(newKey(t))
		m := c.machine(key, withLargeState())
		m.mustWrite(t, numberedKeys(wire.MaxEntries+1, 1)...)
		m.halt()
		require.ErrorIs(t, c.start(key, withStore(openStore(t, m.dir))).ended(t, time.Minute), wire.ErrTooLarge)
	})
}

func TestMemberThatIsGoneLowersNoQuota(t *testing.T) {
	for _, status := range []string{"left", "dead"} {
		t.Run(status, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				writer, other, small := c.start(withLargeState()), c.start(withLargeState()), c.start()
				c.line(writer, other, small, writer)
				c.agree(writer, other, small)
				require.Len(t, writer.room(t).Limiting, 1)
				if status == "left" {
					require.NoError(t, small.Leave(t.Context()))
				}
				small.crash()
				within(t, time.Minute, "the member is gone", func() bool { return writer.status(t, small) == status })
				writer.mustWrite(t, numberedKeys(wire.MaxEntries+1, 1)...)
				c.agree(writer, other)
			})
		})
	}
}
