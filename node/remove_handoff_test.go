package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/ring"
)

func TestRetireWaitsForRingHandoff(t *testing.T) {
	t.Parallel()
	nodes, ctx := underFirst(t, 2, func(int, *Config, []string) {}), deadline(t)
	staying, err := nodes[0].Ring(ctx, "", "cache")
	require.NoError(t, err)
	leaving, err := nodes[1].Ring(ctx, "", "cache")
	require.NoError(t, err)
	options := ring.DefaultOptions()
	options.Handoff = true
	require.NoError(t, staying.Join(ctx, options))
	require.NoError(t, leaving.Join(ctx, options))
	count := func(state ring.State) (members int) {
		for _, m := range staying.Table().Members() {
			if m.State == state {
				members++
			}
		}
		return members
	}
	// Ready fails while the table is changing, so an application reports again after each change.
	require.Eventually(t, func() bool {
		return staying.Ready(ctx, staying.Table().Fingerprint()) == nil && leaving.Ready(ctx, leaving.Table().Fingerprint()) == nil &&
			count(ring.Active) == 2
	}, time.Minute, 20*time.Millisecond)

	retired := make(chan error, 1)
	go func() {
		_, err := nodes[0].RemoveMember(ctx, nodes[1].Info().ID, RemoveOptions{Mode: RemoveRetire})
		retired <- err
	}()
	require.Eventually(t, func() bool { return count(ring.Leaving) == 1 }, time.Minute, 20*time.Millisecond)
	nodes[1].setEverywhere(t, "app/during-handoff")
	require.Empty(t, retired, "the other member has not copied the partitions")

	require.Eventually(t, func() bool {
		return staying.Ready(ctx, staying.Table().Fingerprint()) == nil && len(retired) > 0
	}, time.Minute, 20*time.Millisecond)
	require.NoError(t, <-retired)
	nodes[0].awaitKeysWithout(t, nodes[1], 1)
	require.Eventually(t, func() bool { return len(staying.Table().Members()) == 1 }, time.Minute, 20*time.Millisecond)
}
