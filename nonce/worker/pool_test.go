package worker

import (
	"context"
	"encoding/hex"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const genesis = "0100000000000000000000000000000000000000000000000000000000000000000000003ba3edfd7a7b12b27ac72c3e67768f617fc81bc3888a51323a9fb8aa4b1e5e4a29ab5f49ffff001d"

func genesisJob(t testing.TB, around uint64) nonce.Job {
	header, err := hex.DecodeString(genesis)
	require.NoError(t, err)
	return nonce.Job{
		Kind: "sha256d", Payload: header, Name: "genesis",
		Range: nonce.Range{Start: 2083236893 - around, End: 2083236893 + around},
	}
}

func TestGenesisNonceIsFoundByFivePools(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		peers := n.startAll(t, 5)
		id := submit(t, peers[0], genesisJob(t, 30_000))
		for _, p := range peers {
			got := await(t, p, id)
			require.Equal(t, nonce.Done, got.State)
			require.Len(t, got.Found, 1)
			require.Equal(t, uint64(2083236893), got.Found[0].Nonce)
			require.Equal(t, "000000000019d6689c085ae165831e934ff763ae46a2a6c172b3f1b60a8ce26f", got.Found[0].Hash.String())
			require.Equal(t, uint64(80), got.Cells, "16 for each worker")
			require.Equal(t, "genesis", got.Name)
			require.Equal(t, peers[0].cfg.Self, got.Submitter)
		}
	})
}

func TestJobWithoutResultEndsAsExhausted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		peers := n.startAll(t, 3)
		job := genesisJob(t, 1000)
		job.Range.End = 2083236893
		got := await(t, peers[2], submit(t, peers[0], job))
		require.Equal(t, nonce.Exhausted, got.State)
		require.Equal(t, uint64(1000), got.Done)
		require.Empty(t, got.Found)
	})
}

func TestWorkIsSharedEvenlyAndNoneIsDoneTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		peers := n.startAll(t, 5)
		start := time.Now()
		id := submit(t, peers[0], sleepJob(nonce.All, 3, 50, 99))
		got := await(t, peers[0], id)
		require.Equal(t, nonce.Done, got.State)
		require.Equal(t, uint64(10_000), got.Done)
		require.Zero(t, got.Duplicates)
		require.Len(t, got.Found, 3)
		require.Less(t, time.Since(start), 25*time.Second, "20 s were perfect")
		for _, p := range peers {
			require.Zero(t, p.Counters().Surrendered)
			require.NotZero(t, p.Counters().Cells)
		}
		settle(10 * time.Second)
		for _, p := range peers {
			_, leases := n.get(p.cfg.Self, board.Key{Job: id, Part: board.PartLease}.String())
			require.False(t, leases, "a job that is over has no leases")
		}
	})
}

func TestSlowWorkersDoNotHoldFastOnesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		n.setLive(idOf(1), true)
		slow := n.start(t, 1)
		fast := n.start(t, 2, func(c *Config) { c.Threads = 9 })
		start := time.Now()
		id := submit(t, slow, sleepJob(nonce.All))
		got := await(t, slow, id)
		require.Zero(t, got.Duplicates)
		require.Less(t, time.Since(start), 14*time.Second, "10 s were perfect, 50 s an even split")
		require.Greater(t, fast.Counters().Cells, 7*slow.Counters().Cells)
	})
}

func TestFirstResultStopsAllPoolsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		peers := n.startAll(t, 4)
		id := submit(t, peers[0], sleepJob(nonce.First, 5))
		got := await(t, peers[0], id)
		require.Equal(t, nonce.Done, got.State)
		require.NotEqual(t, peers[0].cfg.Self, got.Found[0].Worker, "the finder knows the result before it has published it")
		settle(0)
		var tried []uint64
		for _, p := range peers {
			tried = append(tried, p.Counters().Tried)
		}
		settle(10 * time.Second)
		for i, p := range peers {
			require.LessOrEqual(t, p.Counters().Tried-tried[i], uint64(1), "the slice that was under way")
			require.Zero(t, p.Rate())
		}
	})
}

func TestCancelStopsAllPoolsAndRemoveCleansUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := context.Background()
		n := newNetwork()
		peers := n.startAll(t, 3)
		id := submit(t, peers[0], sleepJob(nonce.All, 1))
		settle(5 * time.Second)
		require.ErrorIs(t, peers[1].Cancel(ctx, id), ErrNotSubmitter)
		require.ErrorIs(t, peers[1].Cancel(ctx, nonce.JobID{1}), ErrNotFound)
		require.NoError(t, peers[0].Cancel(ctx, id))
		for _, p := range peers {
			got := await(t, p, id)
			require.Equal(t, nonce.Canceled, got.State)
			require.NotZero(t, got.Done)
		}
		require.ErrorIs(t, peers[0].Cancel(ctx, id), ErrOver)
		require.NoError(t, peers[0].Remove(ctx, id))
		settle(2 * removalNotice)
		for _, p := range peers {
			require.Empty(t, n.keys(p.cfg.Self))
		}
	})
}

func TestCancelByNonSubmitterIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		peers := n.startAll(t, 2)
		id := submit(t, peers[0], sleepJob(nonce.All))
		key := definitionKey(id)
		definition, _ := n.get(peers[0].cfg.Self, key)
		mallory := &node{network: n, self: nonce.ID{0: 66}}
		ctx := context.Background()
		require.NoError(t, mallory.Put(ctx, Write{Key: key, Value: []byte(definition)}))
		require.NoError(t, mallory.Put(ctx, Write{Key: key, Delete: true}))
		settle(time.Second)
		got, err := peers[1].Job(ctx, id)
		require.NoError(t, err)
		require.Equal(t, nonce.Running, got.State)
		require.Equal(t, map[nonce.Reason]uint64{nonce.WrongID: 1}, peers[1].Counters().Refused)
		require.NoError(t, peers[0].Cancel(ctx, id))
	})
}

func TestFalseResultIsIgnoredAndCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		peers := n.startAll(t, 2)
		id := submit(t, peers[0], sleepJob(nonce.First, 99))
		liar := &node{network: n, self: nonce.ID{0: 66}}
		require.NoError(t, liar.Put(context.Background(), Write{
			Key: board.Key{Job: id, Part: board.PartFound}.String(), Value: board.EncodeFound([]nonce.Result{{Nonce: 7}}),
		}))
		got := await(t, peers[1], id)
		require.Equal(t, nonce.Done, got.State)
		require.Len(t, got.Found, 1)
		require.Equal(t, uint64(9_900), got.Found[0].Nonce)
		require.Equal(t, map[nonce.Reason]uint64{nonce.FalseResult: 1}, peers[0].Counters().Refused)
	})
}

func TestNodeWorksOnlyOnOwnAndTrustedSubmittersJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		wary := n.start(t, 1, func(c *Config) { c.Trusted = nil })
		open := n.start(t, 2)
		id := submit(t, open, sleepJob(nonce.All))
		start := time.Now()
		require.Equal(t, nonce.Done, await(t, wary, id).State, "it sees the job all the same")
		require.Zero(t, wary.Counters().Tried)
		require.Less(t, time.Since(start), 110*time.Second, "and does not hold it back")
		await(t, wary, submit(t, wary, sleepJob(nonce.All)))
		require.NotZero(t, wary.Counters().Tried)
	})
}

func TestDisabledPoolStillSubmitsAndWatchesJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		client := n.start(t, 1, func(c *Config) { c.Enabled = false })
		n.start(t, 2)
		got := await(t, client, submit(t, client, sleepJob(nonce.First, 10)))
		require.Equal(t, nonce.Done, got.State)
		require.Zero(t, client.Counters().Tried)
	})
}

func TestLeasesAreWrittenImmediatelyAndProgressIsBatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		p := n.start(t, 1)
		settle(time.Second)
		start := time.Now()
		id := submit(t, p, sleepJob(nonce.First, 99))
		synctest.Wait()
		puts := p.node.puts
		require.Len(t, puts, 2, "definition and lease")
		require.Equal(t, start, puts[1].at)
		require.Equal(t, board.Key{Job: id, Part: board.PartLease}.String(), puts[1].writes[0].Key)

		got := await(t, p, id)
		end := time.Now()
		settle(time.Minute)
		puts = p.node.puts
		last := puts[len(puts)-1]
		require.LessOrEqual(t, last.at.Sub(end), flushPause, "a result is written at once, and then nothing more")
		require.LessOrEqual(t, len(puts), int(end.Sub(start)/time.Second)+5, "about one commit a lease")
		require.Equal(t, uint64(9_900), got.Found[0].Nonce)
	})
}

func TestJobsShareTheWorkersByPriority(t *testing.T) {
	for _, priority := range []int{1, 3, 50} {
		synctest.Test(t, func(t *testing.T) {
			n := newNetwork()
			peers := n.startAll(t, 3)
			low := submit(t, peers[0], sleepJob(nonce.All))
			job := sleepJob(nonce.All)
			job.Priority = priority
			require.Zero(t, await(t, peers[2], submit(t, peers[1], job)).Duplicates)
			got, err := peers[2].Job(context.Background(), low)
			require.NoError(t, err)
			require.InDelta(t, 10_000/priority, got.Done, 700)
			got = await(t, peers[2], low)
			require.Equal(t, uint64(10_000), got.Done)
			tried := uint64(0)
			for _, p := range peers {
				tried += p.Counters().Tried
			}
			require.InDelta(t, 20_000, tried, 200, "a cell that two workers lease at once is given up within a few nonces")
		})
	}
}

func TestManyScatteredCellsFillSealedSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		peers := n.startAll(t, 2)
		job := sleepJob(nonce.All)
		job.Range.End, job.Cell = 4000, 1
		got := await(t, peers[1], submit(t, peers[0], job))
		require.Equal(t, nonce.Done, got.State)
		require.Equal(t, uint64(4000), got.Done)
		settle(5 * time.Second)
		for _, p := range peers {
			segments := 0
			for _, key := range n.keys(p.cfg.Self) {
				if k, err := board.ParseKey(key); err == nil && k.Part == board.PartDone {
					value, _ := n.get(p.cfg.Self, key)
					require.LessOrEqual(t, len(value), board.MaxSegment)
					segments++
				}
			}
			require.Greater(t, segments, 1)
		}
	})
}

func TestSubmitRejectsInvalidJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		p := n.start(t, 1)
		for want, change := range map[string]func(*nonce.Job){
			`kind "exec" is not known; known: sha256d, sleep`:              func(j *nonce.Job) { j.Kind = "exec" },
			`block header has 40 bytes, want 76 (without the nonce) or 80`: func(j *nonce.Job) { j.Payload = j.Payload[:40] },
			`range 5:5 is empty: its end is not part of it`:                func(j *nonce.Job) { j.Range = nonce.Range{Start: 5, End: 5} },
			`range 5:2 is reversed: it ends before it starts`:              func(j *nonce.Job) { j.Range = nonce.Range{Start: 5, End: 2} },
			`name has 65 bytes, at most 64`:                                func(j *nonce.Job) { j.Name = strings.Repeat("n", 65) },
			`range 0:18446744073709551615 goes beyond the 32-bit nonce of a block header: its end is at most 4294967296`: func(j *nonce.Job) {
				j.Range = nonce.Range{End: 1<<64 - 1}
			},
			`cell size 1 cuts range 0:4294967296 into 4294967296 cells, at most 32768: use 131072 or more`: func(j *nonce.Job) {
				j.Range, j.Cell = nonce.Range{End: 1 << 32}, 1
			},
		} {
			job := genesisJob(t, 100)
			change(&job)
			_, err := p.Submit(context.Background(), job)
			var bad *JobError
			require.ErrorAs(t, err, &bad)
			require.EqualError(t, err, want)
		}
		require.Empty(t, p.node.puts)
	})
}

func TestOldFinishedJobsMakeRoomForNewOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := context.Background()
		n := newNetwork()
		p := n.start(t, 1)
		small := nonce.Job{Kind: "sleep", Range: nonce.Range{End: 10}, Cell: 10}
		for range 3 * keepFinished {
			await(t, p, submit(t, p, small))
			settle(time.Second)
		}
		settle(10 * time.Second)
		require.Len(t, n.keys(p.cfg.Self), 3*keepFinished, "a definition, what was done and the end, of each")

		watcher := n.start(t, 2, func(c *Config) { c.Enabled = false })
		n.setLive(p.cfg.Self, false) // no live workers remain
		var last nonce.JobID
		for range maxJobs {
			last = submit(t, p, sleepJob(nonce.First))
			settle(time.Second)
		}
		_, err := p.Submit(ctx, sleepJob(nonce.First))
		require.ErrorIs(t, err, ErrTooManyJobs)
		require.NoError(t, p.Cancel(ctx, last))
		submit(t, p, sleepJob(nonce.First))
		require.Empty(t, watcher.Counters().Refused)
	})
}

func TestJobsReplacedDuringAPartitionStayWithinTheJobLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := context.Background()
		n := newNetwork()
		p := n.start(t, 1, func(c *Config) { c.Enabled = false })
		watcher := n.start(t, 2, func(c *Config) { c.Enabled = false })
		replace := func() {
			jobs, err := p.Jobs(ctx)
			require.NoError(t, err)
			for _, j := range jobs {
				if !j.State.Over() {
					require.NoError(t, p.Cancel(ctx, j.ID))
				}
			}
			for range maxJobs {
				submit(t, p, sleepJob(nonce.First))
				settle(time.Second)
			}
		}
		replace()
		n.partition(map[nonce.ID]int{watcher.cfg.Self: 1})
		replace()
		n.partition(nil)
		settle(10 * time.Second)
		require.Empty(t, watcher.Counters().Refused)
	})
}

func TestWorkerAtItsResultLimitLeavesTheRestToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		every := func(c *Config) { c.Kinds = nonce.NewKinds(everyKind{}) }
		peers := n.startAll(t, 2, every)
		id := submit(t, peers[0], nonce.Job{Kind: "every", Range: nonce.Range{End: nonce.MaxResults + 100}, Stop: nonce.All, Cell: 10})
		got := await(t, peers[0], id)
		require.Equal(t, nonce.Done, got.State)
		require.Equal(t, nonce.MaxResults+100, len(got.Found), "none is lost")
	})
}

// everyKind is a kind of job in which every nonce is a hit.
type everyKind struct{ sleepKind }

func (everyKind) Name() string { return "every" }

func (everyKind) Open(*nonce.Job) (nonce.Problem, error) { return every{}, nil }

type every struct{ hits }

func (every) Scan(r nonce.Range) (nonce.Result, bool) {
	time.Sleep(time.Millisecond)
	return nonce.Result{Nonce: r.Start, Hash: nonce.Hash{}}, true
}

func (every) Verify(uint64) (nonce.Hash, bool) { return nonce.Hash{}, true }

func TestNewReportsEveryInvalidConfigField(t *testing.T) {
	_, err := New(Config{Threads: -1}, nil)
	require.EqualError(t, err, "worker.Config.Self is not set\nworker.Config.Threads is -1, want 0 to 1024")
	p, err := New(Config{Self: nonce.ID{1}}, nil)
	require.NoError(t, err)
	require.Positive(t, p.cfg.Threads)
}

func TestCallsReturnWhenContextEndsOrPoolStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		pool, err := New(Config{Self: nonce.ID{1}}, &node{network: n})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_, err = pool.Jobs(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded, "Run has not begun")

		p := n.start(t, 2)
		_, err = p.Job(context.Background(), nonce.JobID{1})
		require.ErrorIs(t, err, ErrNotFound)
		require.EqualError(t, err, "job 01000000000000000000000000000000: no such job")
		p.kill()
		_, err = p.Jobs(context.Background())
		require.ErrorIs(t, err, ErrStopped)
		require.Error(t, p.Run(context.Background()), "twice")
	})
}

func TestRateIsAveragedOverTenSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		p := n.start(t, 1)
		id := submit(t, p, sleepJob(nonce.First, 99))
		settle(20 * time.Second)
		require.InDelta(t, 100, p.Rate(), 2)
		got, err := p.Job(context.Background(), id)
		require.NoError(t, err)
		require.InDelta(t, 100, got.Rate, 2)
		require.Equal(t, 1, got.Workers)
		require.Positive(t, got.Leased)
	})
}

func TestRateIsReportedDespiteFrequentStateChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		p := n.start(t, 1)
		job := sleepJob(nonce.First, 99)
		job.Cell = 5000 // 50 s: nothing else happens here
		id := submit(t, p, job)
		other := &node{network: n, self: nonce.ID{0: 66}}
		for range 40 {
			settle(500 * time.Millisecond)
			require.NoError(t, other.Put(context.Background(), Write{
				Key: board.Key{Job: id, Part: board.PartLease}.String(), Value: board.EncodeLease(board.Lease{}),
			}))
		}
		require.InDelta(t, 100, p.Rate(), 2)
		got, err := p.Job(context.Background(), id)
		require.NoError(t, err)
		require.InDelta(t, 100, got.Rate, 2)
	})
}

func TestEveryNodeKnowsTheRateOfAllWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		peers := n.startAll(t, 3)
		client := n.start(t, 4, func(c *Config) { c.Enabled = false })
		job := sleepJob(nonce.All)
		job.Range.End *= 10
		for _, cell := range []uint64{100, 2000} { // cells of 1 s, and of twice the rate window
			job.Cell = cell
			id := submit(t, peers[0], job)
			settle(3 * time.Minute)
			for _, p := range append(peers, client) {
				got, err := p.Job(context.Background(), id)
				require.NoError(t, err)
				require.InDelta(t, 300, got.NetworkRate, 45)
			}
			require.NoError(t, peers[0].Cancel(context.Background(), id))
			settle(time.Minute)
			got, err := client.Job(context.Background(), id)
			require.NoError(t, err)
			require.Zero(t, got.NetworkRate)
		}
	})
}

func TestWaitingTimeIsExcludedFromJobRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		client := n.start(t, 1, func(c *Config) { c.Enabled = false })
		second := submit(t, client, sleepJob(nonce.First))
		settle(100 * time.Second)
		n.start(t, 2)
		settle(6 * time.Second)
		got, err := client.Job(context.Background(), second)
		require.NoError(t, err)
		require.InDelta(t, 100, got.NetworkRate, 35)
	})
}
