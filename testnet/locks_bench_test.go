package testnet

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/consensus"
)

// BenchmarkTotalOrder has 256 writers append records of 100 bytes through the APIs of three voters.
func BenchmarkTotalOrder(b *testing.B) {
	n := upWithVoters(b, 3, 3)
	clients := []*api.Client{n.client("n1"), n.client("n2"), n.client("n3")}
	const writers, records = 256, 10_000
	for b.Loop() {
		var sent atomic.Int64
		var g errgroup.Group
		for i := range writers {
			g.Go(func() (err error) {
				for err == nil && sent.Add(1) <= records {
					_, err = clients[i%3].Broadcast(b.Context(), "bench", make([]byte, 100), api.BroadcastOptions{Order: api.OrderTotal})
				}
				return err
			})
		}
		require.NoError(b, g.Wait())
	}
	b.ReportMetric(float64(b.N*records)/b.Elapsed().Seconds(), "records/s")
}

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
