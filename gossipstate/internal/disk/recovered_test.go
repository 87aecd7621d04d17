package disk

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/store"
)

func (f *fixture) storeOwn(now time.Time) error {
	return f.commitOwn(store.Write{Topic: "main", Owner: f.node.Self, Drop: true}, now)
}

func TestTheCopiesOfATopicWaitForARecoveredState(t *testing.T) {
	d, now, other := newFixture(t), time.Now(), gossipstate.ID{1}
	d.Recovering("main")
	d.Rewrite("main", other)
	d.Rewrite("logs", other)
	d.Flush(now)
	d.Written(d.batches[0], d.batches[0].Commit(d.file))
	require.True(t, d.MayLack("main", other))
	require.False(t, d.MayLack("logs", other))
	require.Zero(t, d.StoredUpTo())

	require.NoError(t, d.storeOwn(now))
	require.False(t, d.Pending())
	require.Equal(t, now, d.StoredUpTo())
}

func TestAnAwaitedBatchDoesNotWaitForARecoveredState(t *testing.T) {
	d, other := newFixture(t), gossipstate.ID{1}
	d.Recovering("main")
	d.Rewrite("main", other)
	d.Await(func(error) {})
	d.Flush(time.Now())
	d.Written(d.batches[0], d.batches[0].Commit(d.file))
	require.False(t, d.MayLack("main", other))
}

func TestARecoveredStateDoesNotOvertakeABatchInProgress(t *testing.T) {
	d, now := newFixture(t), time.Now()
	d.Rewrite("main", gossipstate.ID{1})
	d.Flush(now)
	noSpace := errors.New("no space")
	d.node.Finish = func() error { return noSpace }
	d.Recovering("main")
	require.ErrorIs(t, d.storeOwn(now), noSpace)

	d.Written(d.batches[0], noSpace)
	require.NoError(t, d.storeOwn(now))
	require.False(t, d.Pending(), "the failed batch is stored with it")
}
