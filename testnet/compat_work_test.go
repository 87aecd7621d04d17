package testnet

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

// n1 is current, and n2 is released and reports no shares.
func TestCompatWorkersWithoutShares(t *testing.T) {
	t.Parallel()
	n := upMixed(t, currentBinary(t), testbin.Release(t, "0.1"))
	n.restartWithConfig("n1", oneThread)
	n.using(testbin.Release(t, "0.1")).restartWithConfig("n2", oneThread)
	c, ctx := n.client("n1"), n.within(10*time.Minute)
	long, err := c.SubmitJob(ctx, api.JobSpec{
		Kind: "sha256d", Payload: genesis, Target: strings.Repeat("0", 63) + "1", Range: api.Range{End: 1 << 32}, Chunk: 1 << 20, Priority: 2,
	})
	require.NoError(t, err)
	require.Equal(t, "shares", long.Proof)
	await := func(what, proof string, holds func(api.JobWorker) bool) {
		t.Helper()
		n.poll(n.within(3*time.Minute), what, func() (any, bool) {
			job, err := c.Job(ctx, long.ID)
			require.NoError(t, err)
			workers, err := c.Workers(ctx, long.ID)
			require.NoError(t, err)
			return workers, job.Proof == proof && slices.ContainsFunc(workers, func(w api.JobWorker) bool {
				return n.name(w.ID) == "n2" && w.Shares == 0 && w.Rejected == 0 && holds(w)
			})
		})
	}
	await("the cells of n2 to need a confirmation", "shares", func(w api.JobWorker) bool { return w.Unconfirmed > 0 })
	_, err = c.PauseJob(ctx, long.ID)
	require.NoError(t, err)
	await("the cells of n2 to count under a waiver", "waived", func(w api.JobWorker) bool { return w.Accepted > 0 && w.Unconfirmed == 0 })
	_, err = c.ResumeJob(ctx, long.ID)
	require.NoError(t, err)
	await("the waiver to be withdrawn", "shares", func(w api.JobWorker) bool { return w.Unconfirmed > 0 })
	_, err = c.CancelJob(ctx, long.ID)
	require.NoError(t, err)

	// Both versions see the jobs of both end with the whole range searched.
	for _, submitter := range n.names() {
		job, err := n.client(submitter).SubmitJob(ctx, api.JobSpec{
			Kind: "sha256d", Payload: genesis, Stop: "all", Range: api.Range{Start: 2_083_000_000, End: 2_084_000_000},
		})
		require.NoError(t, err)
		for _, name := range n.names() {
			n.poll(n.within(3*time.Minute), fmt.Sprintf("%s to see the job of %s end", name, submitter), func() (any, bool) {
				j, err := n.client(name).Job(ctx, job.ID)
				return j, err == nil && j.State == api.JobDone && j.Done == j.Total && len(j.Found) == 1 && j.Found[0].Nonce == genesisNonce
			})
		}
	}
}
