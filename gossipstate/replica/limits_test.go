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
