package e2e

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/consensus"
)

// BenchmarkLockHandover measures the time from the call of Release on one voter to the grant on another.
func BenchmarkLockHandover(b *testing.B) {
	n := upWithVoters(b, 3, 3)
	clients := []*api.Client{n.client("n1"), n.client("n2"), n.client("n3")}
	lease, err := clients[0].Campaign(b.Context(), "bench", consensus.CampaignOptions{})
	require.NoError(b, err)
	var total time.Duration
	for i := 1; b.Loop(); i++ {
		queued := make(chan struct{}, 1)
		var next *consensus.Lease
		var granted time.Time
		var g errgroup.Group
		g.Go(func() (err error) {
			defer close(queued)
			next, err = clients[i%3].Campaign(b.Context(), "bench", consensus.CampaignOptions{Waiting: func(consensus.Holder, error) {
				select {
				case queued <- struct{}{}:
				default:
				}
			}})
			granted = time.Now()
			return err
		})
		<-queued
		time.Sleep(100 * time.Millisecond) // for the waiter's next request to reach the leader
		released := time.Now()
		require.NoError(b, lease.Release(b.Context()))
		require.NoError(b, g.Wait())
		lease, total = next, total+granted.Sub(released)
	}
	require.NoError(b, lease.Release(b.Context()))
	b.ReportMetric(total.Seconds()*1000/float64(b.N), "ms/handover")
}
