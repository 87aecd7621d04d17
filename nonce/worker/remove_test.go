package worker

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
)

// deleteDefinition withdraws a job as the retention does.
func deleteDefinition(t *testing.T, p *peer, id nonce.JobID) {
	require.NoError(t, p.node.Put(t.Context(), Write{Key: definitionKey(id), Delete: true}))
}

func TestRemovedJobsLeaveNothingOnAnyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, n := context.Background(), newNetwork()
		peers := n.startAll(t, 3)
		done, canceled := submit(t, peers[0], sleepJob(nonce.First, 5)), submit(t, peers[0], sleepJob(nonce.All))
		await(t, peers[0], done)
		require.ErrorIs(t, peers[1].Remove(ctx, done), ErrNotSubmitter)
		require.ErrorIs(t, peers[0].Remove(ctx, canceled), ErrRunning)
		deleteDefinition(t, peers[0], canceled)
		settle(time.Second)

		// Any node can forget a job that its submitter has deleted.
		require.NoError(t, peers[1].Remove(ctx, canceled))
		_, err := peers[1].Job(ctx, canceled)
		require.ErrorIs(t, err, ErrNotFound)
		require.Equal(t, nonce.Canceled, progressOf(t, peers[2], canceled).State)

		require.NoError(t, peers[0].Remove(ctx, done))
		require.NoError(t, peers[0].Remove(ctx, canceled))
		require.ErrorIs(t, peers[0].Remove(ctx, done), ErrNotFound)
		settle(2 * removalNotice)
		for _, p := range peers {
			jobs, err := p.Jobs(ctx)
			require.NoError(t, err)
			require.Empty(t, jobs)
			require.Empty(t, n.keys(p.cfg.Self))
		}
	})
}
