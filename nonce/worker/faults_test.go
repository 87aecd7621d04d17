package worker

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

func TestKillingTwoPoolsDuringAJobLosesNoResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		peers := n.startAll(t, 5)
		id := submit(t, peers[0], sleepJob(nonce.All, 3, 50, 99))
		settle(7500 * time.Millisecond)
		before, err := peers[0].Job(context.Background(), id)
		require.NoError(t, err)
		for _, p := range peers[3:] {
			p.kill()
			settle(2 * time.Second) // time for the failure detector to notice
			n.setLive(p.cfg.Self, false)
		}
		got := await(t, peers[0], id)
		require.Equal(t, nonce.Done, got.State)
		require.Equal(t, uint64(10_000), got.Done)
		require.Len(t, got.Found, 3)
		require.NotZero(t, before.Done)
		require.NotZero(t, before.Leased)
		// Only cells that were finished but not yet published are scanned again, so no duplicates are reported.
		require.Zero(t, got.Duplicates)
		tried, taken := uint64(0), uint64(0)
		for _, p := range peers {
			tried += p.Counters().Tried
			taken += p.Counters().TakenOver
		}
		require.NotZero(t, taken)
		cadence := board.Cadence(5)
		require.LessOrEqual(t, tried, 10_000+2*uint64(2*cadence/(10*time.Millisecond)), "at most what two workers had not yet published is done again")
	})
}

func TestFailingWritesLoseNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		peers := n.startAll(t, 2)
		id := submit(t, peers[0], sleepJob(nonce.All, 3, 50, 99))
		settle(time.Second)
		n.mu.Lock()
		peers[1].node.fail = 20
		peers[0].node.latency = 3 * time.Second
		n.mu.Unlock()
		got := await(t, peers[0], id)
		require.Equal(t, nonce.Done, got.State)
		require.Len(t, got.Found, 3)
		settle(time.Minute)
		require.Equal(t, uint64(20), peers[1].Counters().PutFailures)
	})
}

func TestJobFinishesLocallyWhileWritesFailAndIsPublishedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		p := n.start(t, 1)
		id := submit(t, p, sleepJob(nonce.All, 3))
		settle(time.Second)
		n.mu.Lock()
		p.node.fail = -1
		n.mu.Unlock()
		require.Equal(t, nonce.Done, await(t, p, id).State)
		n.mu.Lock()
		p.node.fail = 0
		n.mu.Unlock()
		settle(10 * time.Second)
		watcher := n.start(t, 2)
		require.Equal(t, nonce.Done, await(t, watcher, id).State)
		require.Len(t, await(t, watcher, id).Found, 1)
	})
}

func TestRestartedPoolResumesWhereItStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		p := n.start(t, 1)
		id := submit(t, p, sleepJob(nonce.All, 3, 99))
		settle(30*time.Second + 500*time.Millisecond)
		p.kill()
		held, _ := n.get(p.cfg.Self, board.Key{Job: id, Part: board.PartLease}.String())
		again := n.start(t, 1)
		settle(100 * time.Millisecond)
		lease, err := board.DecodeLease([]byte(held))
		require.NoError(t, err)
		text, _ := n.get(p.cfg.Self, board.Key{Job: id, Part: board.PartLease}.String())
		now, err := board.DecodeLease([]byte(text))
		require.NoError(t, err)
		require.True(t, now.Lost.Equal(lease.Cells), "what it held when it died, it died over")

		got := await(t, again, id)
		require.Equal(t, nonce.Done, got.State)
		require.Len(t, got.Found, 2)
		require.LessOrEqual(t, p.Counters().Tried+again.Counters().Tried, uint64(10_300))
	})
}

func TestFailedJobStaysFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		client := n.start(t, 9, func(c *Config) { c.Enabled = false })
		id := submit(t, client, sleepJob(nonce.All))
		lease := board.Key{Job: id, Part: board.PartLease}.String()
		for w := byte(1); w <= 3; w++ {
			dead := &node{network: n, self: idOf(w)}
			require.NoError(t, dead.Put(context.Background(), Write{Key: lease, Value: board.EncodeLease(board.Lease{Cells: board.Single(7)})}))
		}
		peers := n.startAll(t, 3)
		got := await(t, client, id)
		require.Equal(t, nonce.Failed, got.State)
		settle(time.Minute)
		require.Equal(t, got, await(t, client, id))
		for _, p := range peers {
			require.NoError(t, p.Release(context.Background()))
		}
		settle(time.Minute)
		require.Equal(t, got, await(t, client, id))
	})
}

func TestReleaseFreesTheLeasesAndKeepsTheWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := context.Background()
		n := newNetwork()
		peers := n.startAll(t, 2)
		id := submit(t, peers[0], sleepJob(nonce.All))
		settle(10*time.Second + 500*time.Millisecond)
		require.NoError(t, peers[1].Release(ctx))
		done := peers[1].Counters().Cells
		require.Equal(t, []string{board.Key{Job: id, Part: board.PartDone}.String()}, n.keys(peers[1].cfg.Self))
		segment, _ := n.get(peers[1].cfg.Self, board.Key{Job: id, Part: board.PartDone}.String())
		cells, err := board.DecodeDone([]byte(segment))
		require.NoError(t, err)
		require.Equal(t, done, cells.Cells.Len(), "everything it did is written")
		settle(10 * time.Second)
		require.Equal(t, done, peers[1].Counters().Cells, "it takes no more")
		peers[1].kill()
		n.setLive(peers[1].cfg.Self, false)
		require.ErrorIs(t, peers[1].Release(ctx), ErrStopped)
		require.Zero(t, await(t, peers[0], id).Duplicates)
		require.Zero(t, peers[0].Counters().TakenOver, "nobody died over a cell")
	})
}

func TestBrokenWatchRestartsWithAFullSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		peers := n.startAll(t, 2)
		kept := submit(t, peers[0], sleepJob(nonce.First, 99))
		settle(time.Second)
		gone := submit(t, peers[0], sleepJob(nonce.All))
		settle(time.Second)
		n.breakStreams(func() { delete(n.entries, entry{peers[0].cfg.Self, definitionKey(gone)}) })
		settle(time.Second)
		for _, p := range peers {
			require.Equal(t, uint64(1), p.Counters().Rewatches)
			jobs, err := p.Jobs(context.Background())
			require.NoError(t, err)
			require.Len(t, jobs, 2)
			require.Equal(t, nonce.Running, jobs[0].State)
			require.Equal(t, kept, jobs[0].ID)
			require.Equal(t, nonce.Canceled, jobs[1].State)
		}
		require.Equal(t, nonce.Done, await(t, peers[1], kept).State)
	})
}

func TestJobStaysFinishedWhenItsWorkersAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		client := n.start(t, 1, func(c *Config) { c.Enabled = false })
		finder := n.start(t, 2)
		ids := []nonce.JobID{submit(t, client, sleepJob(nonce.First, 3)), submit(t, client, sleepJob(nonce.All, 3, 99)), submit(t, client, sleepJob(nonce.First))}
		var ended []nonce.Progress
		for _, id := range ids {
			ended = append(ended, await(t, client, id))
		}
		settle(10 * time.Second)
		finder.kill()
		n.setLive(finder.cfg.Self, false)
		n.breakStreams(func() { maps.DeleteFunc(n.entries, func(e entry, _ []byte) bool { return e.owner == finder.cfg.Self }) })
		other := n.start(t, 3)
		settle(10 * time.Second)
		require.Zero(t, other.Counters().Tried)
		for _, p := range []*peer{client, other} {
			for i, id := range ids {
				require.Equal(t, ended[i], await(t, p, id))
			}
		}

		client.kill()
		client = n.start(t, 1, func(c *Config) { c.Enabled = false })
		settle(time.Second)
		n.breakStreams(func() {
			for _, id := range ids {
				delete(n.entries, entry{client.cfg.Self, definitionKey(id)})
			}
		})
		settle(10 * time.Second)
		require.Empty(t, n.keys(client.cfg.Self), "what is said of a job goes with it")
	})
}

func TestWorkersKeepOnlyDuplicateCellsOfFinishedJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		client := n.start(t, 1, func(c *Config) { c.Enabled = false })
		workers := []*peer{n.start(t, 2), n.start(t, 3)}
		id := submit(t, client, sleepJob(nonce.All, 3, 50, 99))
		settle(5 * time.Second)
		n.partition(map[nonce.ID]int{workers[1].cfg.Self: 1})
		settle(5 * time.Second)
		n.partition(nil)
		ended := await(t, client, id)
		require.NotZero(t, ended.Duplicates)
		settle(thinAfter)
		await(t, client, submit(t, client, sleepJob(nonce.All)))
		for _, w := range workers {
			keys := slices.DeleteFunc(n.keys(w.cfg.Self), func(key string) bool { return !strings.Contains(key, id.String()) })
			require.Equal(t, []string{board.Key{Job: id, Part: board.PartDone}.String()}, keys)
		}
		for _, p := range []*peer{client, n.start(t, 4, func(c *Config) { c.Enabled = false })} {
			require.Equal(t, ended, await(t, p, id))
		}
	})
}

func TestPlanningTakesAtMostATenthOfTheTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		plans := 0
		p := n.start(t, 1, func(c *Config) {
			c.Workers = func() []nonce.Worker {
				plans++
				time.Sleep(100 * time.Millisecond) // simulate a slow plan
				return nil
			}
		})
		stranger := &node{network: n, self: nonce.ID{0: 66}}
		lease := board.Key{Job: nonce.JobID{1}, Part: board.PartLease}.String()
		for range 200 {
			require.NoError(t, stranger.Put(context.Background(), Write{Key: lease, Value: board.EncodeLease(board.Lease{})}))
			settle(50 * time.Millisecond)
		}
		p.kill()
		require.InDelta(t, 10, plans, 2, "in 10 s")
	})
}

func TestOnlyWorkDoneDuringAPartitionIsDuplicated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		peers := n.startAll(t, 4)
		id := submit(t, peers[0], sleepJob(nonce.All, 3, 50, 99))
		settle(5 * time.Second)
		n.partition(map[nonce.ID]int{peers[2].cfg.Self: 1, peers[3].cfg.Self: 1})
		settle(5 * time.Second)
		n.partition(nil)
		got := await(t, peers[0], id)
		require.Equal(t, nonce.Done, got.State)
		require.Equal(t, uint64(10_000), got.Done, "no hole")
		require.Len(t, got.Found, 3)
		require.NotZero(t, got.Duplicates)
		require.LessOrEqual(t, got.Duplicates, uint64(2*500+2*200), "what one side did, and had leased")
		surrendered := peers[0].Counters().Surrendered
		for _, p := range peers[1:] {
			require.Equal(t, got.Duplicates, await(t, p, id).Duplicates, "all count the same")
			surrendered += p.Counters().Surrendered
		}
		require.NotZero(t, surrendered, "cells that both sides held when they met")
	})
}
