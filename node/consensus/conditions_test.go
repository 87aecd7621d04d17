package consensus

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// cron has all running nodes ask for an hourly lock together, and returns how many got it.
func (c testCluster) cron() int {
	var runs atomic.Int32
	var wg sync.WaitGroup
	for _, n := range c.Nodes {
		if !n.Up() {
			continue
		}
		wg.Go(func() {
			lease, err := Campaign(c.t.Context(), n.App(), "job", CampaignOptions{OncePer: time.Hour})
			if err != nil {
				assert.ErrorIs(c.t, err, ErrTooSoon)
				return
			}
			runs.Add(1)
			assert.NoError(c.t, lease.Release(c.t.Context()))
		})
	}
	wg.Wait()
	return int(runs.Load())
}

func TestPeriodSurvivesFailoverRestartAndRestore(t *testing.T) {
	var saved *Backup
	inCluster(t, 4, func(t *testing.T, c testCluster) {
		ctx, client := t.Context(), c.Nodes[3].App()
		manual := c.campaign(c.Nodes[3], "job")
		time.AfterFunc(12*time.Second, func() { _ = manual.Release(ctx) })
		require.Equal(t, 1, c.cron())
		require.ErrorIs(t, manual.Err(), ErrReleased, "the job has waited for the holder")

		old := c.leader()
		old.Kill()
		c.leader()
		require.Zero(t, c.cron())
		time.Sleep(2 * time.Second)
		lease, err := Campaign(ctx, client, "job", CampaignOptions{OncePer: 2 * time.Second})
		require.NoError(t, err, "a shorter period has ended, and a dead voter does not block it")
		require.NoError(t, lease.Release(ctx))
		old.Start()
		for _, n := range c.Nodes[:3] {
			n.Kill()
			n.Start()
		}
		c.leader()
		require.Zero(t, c.cron())
		_, err = client.Append(ctx, "e", nil, AppendOptions{})
		require.NoError(t, err)
		saved, err = client.Backup(ctx)
		require.NoError(t, err)
	})
	inCluster(t, 3, func(t *testing.T, c testCluster) {
		_, err := c.Nodes[0].App().Restore(t.Context(), saved, false)
		require.NoError(t, err)
		require.Zero(t, c.cron())
	})
}

func TestLimitAdmitsSeveralHoldersThroughAFailover(t *testing.T) {
	inCluster(t, 4, func(t *testing.T, c testCluster) {
		ctx, client := t.Context(), c.Nodes[3].App()
		exclusive := c.campaign(c.Nodes[3], "job")
		granted := make(chan *Lease, 4)
		for range 4 {
			go func() {
				lease, err := Campaign(ctx, client, "job", CampaignOptions{Limit: 3})
				assert.NoError(t, err)
				granted <- lease
			}()
		}
		expect := func(leases, published int) {
			t.Helper()
			time.Sleep(2 * time.Second)
			require.Len(t, granted, leases)
			holders, err := client.Locks(ctx, LocksOptions{})
			require.NoError(t, err)
			require.Len(t, holders, published)
		}
		expect(0, 1)
		require.NoError(t, exclusive.Release(ctx))
		expect(3, 3)
		c.leader().Kill()
		c.leader()
		expect(3, 3)
		for left := 3; left >= 0; left-- {
			lease := <-granted
			require.NoError(t, lease.Err())
			require.NoError(t, lease.Release(ctx))
			expect(left, left)
		}
	})
}
