package replica

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/limits"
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

// advertiseLimits replaces the limits in n's description. Those of release 0.8 can be lower than what n accepts.
func (n *node) advertiseLimits(t *testing.T, l wire.Limits) {
	t.Helper()
	value := fmt.Sprintf("%d %d %s", l.Entries, l.Bytes, limits.Steady)
	within(t, time.Minute, "it has described itself", func() (published bool) {
		n.inLoop(t, func(tb *loop) { published = tb.view.Me.Published })
		return published
	})
	var err error
	n.inLoop(t, func(tb *loop) { err = tb.holder.Announce(limits.Key, value, time.Now()) })
	require.NoError(t, err)
}

func TestAMemberWithoutLargeStateLimitsOnlyItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		writer, small := c.start(withLargeState()), c.machine()
		c.connect(writer, small.node)
		c.agree(writer, small.node)
		writer.mustWrite(t, numberedKeys(wire.MaxEntries+1, 1)...)
		c.agree(writer, small.node)
		_, err := small.topic(t).Write(t.Context(), numberedKeys(wire.MaxEntries+1, 2)...)
		require.ErrorAs(t, err, new(*gossipstate.QuotaError))

		writer.kill()
		small.restart()
		require.Len(t, small.listKeys(t, ListOptions{}), wire.MaxEntries+1, "it starts with the last copy of the writer")
	})
}

func TestAWriteBeyondTheSmallestLimitsNamesTheMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		writer, large := c.start(withLargeState()), c.start(withLargeState())
		small := c.start(withConfig(func(cfg *Config) { cfg.Description.Name = "small" }))
		c.line(writer, large, small)
		small.advertiseLimits(t, wire.BaseLimits())
		writer.mustWrite(t, numberedKeys(wire.MaxEntries, 1)...)
		c.agree(writer, large, small)

		_, err := writer.topic(t).Set(t.Context(), "more", nil, WriteOptions{})
		var limited *LimitedError
		require.ErrorAs(t, err, &limited)
		require.ErrorAs(t, err, new(*gossipstate.QuotaError))
		require.Equal(t, []LimitingMember{{small.host.ID(), "small"}}, limited.Members)
		require.ErrorContains(t, err, `the limit is 4096 because these members accept no more: "small"`)
		require.True(t, writer.room(t).Quotas[0].NearlyFull())

		small.advertiseLimits(t, limits.Accepted())
		within(t, time.Minute, "the quota rises", func() bool { return len(writer.room(t).Limiting) == 0 })
		writer.set(t, "more", "x")
		c.agree(writer, large, small)
		require.False(t, writer.room(t).Quotas[0].NearlyFull())
	})
}

func TestASmallMemberThatJoinsLaterIsSentAllButTheLargeOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		writer, other := c.start(withLargeState(), withoutRumors()), c.start(withLargeState(), withoutRumors())
		c.connect(writer, other)
		writer.mustWrite(t, numberedKeys(wire.MaxEntries+1, 1)...)
		other.set(t, "color", "teal")
		c.agree(writer, other)
		small := c.start(withoutRumors(), withFirstSync(0))
		small.advertiseLimits(t, wire.BaseLimits())
		c.connect(small, writer)
		within(t, time.Minute, "it joins", func() bool { return small.get(t, "color") == "teal" && len(writer.room(t).Limiting) == 1 })
		small.set(t, "from", "small")
		writer.set(t, "k/000000", "y")
		within(t, time.Minute, "both go on", func() bool { return other.get(t, "from") == "small" && other.get(t, "k/000000") == "y" })
		time.Sleep(time.Minute)
		require.NotEqual(t, "y", small.get(t, "k/000000"), "a member is not sent what it would reject")
		_, err := writer.topic(t).Set(t.Context(), "more", nil, WriteOptions{})
		require.ErrorAs(t, err, new(*LimitedError))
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

func TestMemberThatIsGoneLowersNoQuota(t *testing.T) {
	for _, status := range []string{"left", "dead"} {
		t.Run(status, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				writer, other, small := c.start(withLargeState()), c.start(withLargeState()), c.start()
				c.line(writer, other, small, writer)
				small.advertiseLimits(t, wire.BaseLimits())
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
