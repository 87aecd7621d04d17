package worker

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
)

// barrenJob returns the ith of many jobs without a hit.
func barrenJob(i int) nonce.Job { return sleepJob(nonce.First, byte(100+i%100), byte(100+i/100)) }

// attachFor keeps jobs attached to p for the given time.
func attachFor(t *testing.T, p *peer, d time.Duration, jobs ...nonce.Job) {
	t.Helper()
	for ; d > 0; d -= time.Second {
		require.NoError(t, p.Attach(t.Context(), Attachment{Client: "miner", Jobs: jobs}))
		settle(min(d, time.Second))
	}
}

func ownSeries(t *testing.T, p *peer) Series {
	t.Helper()
	all, err := p.Series(t.Context())
	require.NoError(t, err)
	return all[0]
}

func requireIdle(t *testing.T, p *peer) {
	t.Helper()
	before := p.Counters().Tried
	settle(time.Second)
	require.Equal(t, before, p.Counters().Tried)
}

func TestThousandAttachedJobsLeaveNoState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		peers := n.startAll(t, 2)
		ordinary := submit(t, peers[0], sleepJob(nonce.All))
		deleteDefinition(t, peers[0], ordinary)
		for i := range 1000 {
			attachFor(t, peers[0], time.Duration(1+i%4*100)*time.Millisecond, barrenJob(i))
			require.LessOrEqual(t, len(n.keys(peers[1].cfg.Self)), 6)
		}
		settle(2 * seriesLinger)
		for _, p := range peers {
			require.Empty(t, n.keys(p.cfg.Self))
			jobs, err := p.Jobs(t.Context())
			require.NoError(t, err)
			require.Len(t, jobs, 1, "only the ordinary job is still listed")
			var sizes []int
			require.NoError(t, p.do(t.Context(), false, func(l *loop) {
				sizes = []int{len(l.own), len(l.running), len(l.canceled), len(l.series), len(l.pending)}
			}))
			require.Equal(t, make([]int, 5), sizes)
		}
	})
}

func TestAttachedJobsEndWithTheirClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		peers := newNetwork().startAll(t, 2)
		attachFor(t, peers[0], 2*attachLease, barrenJob(0))
		require.ErrorIs(t, peers[0].Attach(t.Context(), Attachment{Client: "other"}), ErrOtherClient)
		require.ErrorIs(t, peers[0].Cancel(t.Context(), ownSeries(t, peers[0]).Jobs[0].ID), ErrAttached)
		settle(attachLease + tick)
		requireIdle(t, peers[1])
		require.NoError(t, peers[0].Attach(t.Context(), Attachment{Client: "other", Last: true}))
		attachFor(t, peers[0], time.Second)
	})
}

func TestWorkersStopAttachedJobsOfDeadSubmitter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dead atomic.Bool
		n := newNetwork()
		peers := n.startAll(t, 2, func(c *Config) { c.Alive = func(nonce.ID) bool { return !dead.Load() } })
		attachFor(t, peers[0], time.Second, barrenJob(0))
		peers[0].kill()
		dead.Store(true)
		settle(2 * tick)
		requireIdle(t, peers[1])

		dead.Store(false)
		restarted := n.start(t, 1)
		settle(attachLease + 2*tick)
		require.Empty(t, ownSeries(t, restarted).Jobs, "the client has not come back")
	})
}

func TestAttachedResultStaysUntilCollected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, job := newNetwork(), sleepJob(nonce.First, 1)
		peers := n.startAll(t, 2)
		attachFor(t, peers[0], time.Millisecond, job)
		require.NoError(t, peers[0].AwaitAttached(t.Context()))
		for range keepFinished + 1 { // these must not push the result out
			await(t, peers[0], submit(t, peers[0], job))
		}
		settle(time.Hour)
		peers[0].kill()
		p := n.start(t, 1)
		attachFor(t, p, time.Second)
		require.EqualValues(t, 100, ownSeries(t, p).Jobs[0].Found[0].Nonce)
		require.NoError(t, p.Attach(t.Context(), Attachment{Client: "miner", Collected: [][]byte{job.Payload}}))
		require.Empty(t, ownSeries(t, p).Jobs)
	})
}

func TestSeriesKeepsRateAndPauseAcrossJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		peers := newNetwork().startAll(t, 3)
		for i := range 100 { // no job lasts long enough for a cell to end
			attachFor(t, peers[0], 200*time.Millisecond, barrenJob(i))
		}
		s := ownSeries(t, peers[0])
		require.InEpsilon(t, 300, s.Rate, 0.03)

		require.NoError(t, peers[1].Pause(t.Context(), s.Jobs[0].ID))
		attachFor(t, peers[0], time.Second, barrenJob(100))
		requireIdle(t, peers[1])
		s = ownSeries(t, peers[0])
		require.Equal(t, 2, s.Workers)
		require.NoError(t, peers[1].Resume(t.Context(), s.Jobs[0].ID))
		settle(time.Second)
		require.Equal(t, 3, ownSeries(t, peers[0]).Workers)
	})
}

func TestSeriesGetsTheShareOfOneJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newNetwork().start(t, 1)
		submit(t, p, sleepJob(nonce.All))
		attachFor(t, p, 20*time.Second, barrenJob(0), barrenJob(1), barrenJob(2))
		require.InEpsilon(t, 50, ownSeries(t, p).Rate, 0.05)
	})
}

func TestFewWorkersPublishTrivialResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const jobs = 100
		peers := newNetwork().startAll(t, 3)
		a := Attachment{Client: "miner"}
		for i := range jobs {
			job := barrenJob(i)
			for hit := range byte(100) { // at the start of every cell
				job.Payload = append(job.Payload, hit)
			}
			a.Jobs = []nonce.Job{job}
			require.NoError(t, peers[0].Attach(t.Context(), a))
			require.NoError(t, peers[0].AwaitAttached(t.Context()))
			settle(flushPause)
			a.Collected = [][]byte{job.Payload}
		}
		require.Greater(t, peers[1].Counters().Found, uint64(jobs/2))
		require.Less(t, peers[1].Counters().Puts, uint64(jobs/10))
	})
}
