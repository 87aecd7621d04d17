package replica

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/memory"
)

// watchForAMinute returns whether a watch reported a complete snapshot, and the error that ended it.
func watchForAMinute(ctx context.Context, topic *Topic) (synced bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var e Event
	for e, err = range topic.Watch(ctx, "") {
		synced = synced || e.Kind == Synced
	}
	return synced, err
}

func TestFollowerReportsExceededBudgetUntilStateFits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		small := withConfig(func(cfg *Config) { cfg.MaxMemory = 4 << 20 })
		writer, early := c.start(withConfig(func(cfg *Config) { cfg.LargeState = true })), c.start(asFollower(), small)
		c.line(writer, early)
		require.NoError(t, (&Follower{early.Replica}).AwaitSync(t.Context()))
		ended, topic := make(chan error, 1), early.topic(t)
		go func() {
			_, err := watchForAMinute(t.Context(), topic)
			ended <- err
		}()
		synctest.Wait()
		writer.large(t, "doc/", 80)
		require.ErrorIs(t, <-ended, ErrMemoryFull, "a running watch")

		late := c.start(asFollower(), small)
		c.line(writer, late)
		follower := &Follower{late.Replica}
		require.ErrorIs(t, follower.AwaitSync(t.Context()), ErrMemoryFull)
		time.Sleep(memory.LackingFor + time.Minute)
		synced, err := watchForAMinute(t.Context(), late.topic(t))
		require.ErrorContains(t, err, "of 4 MiB: raise Config.MaxMemory")
		require.False(t, synced, "an incomplete snapshot is not reported as complete")

		for i := 1; i < 80; i++ {
			_, err := writer.topic(t).Write(t.Context(), gossipstate.Mutation{Key: fmt.Sprint("doc/", i), Delete: true})
			require.NoError(t, err)
		}
		within(t, time.Minute, "the error ends", func() bool { return follower.AwaitSync(t.Context()) == nil })
		require.NotEmpty(t, late.get(t, "doc/0"))
	})
}
