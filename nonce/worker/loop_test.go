package worker

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// bench returns a loop that the test drives directly. No goroutine runs, and nothing is scanned or written.
func bench(t *testing.T) *loop {
	p, err := New(Config{Self: nonce.ID{1}, Enabled: true, Threads: 1, Kinds: nonce.NewKinds(sleepKind{})}, nil)
	require.NoError(t, err)
	l := newLoop(p)
	l.onFeed(feed{change: Change{Synced: true}}, time.Now())
	return l
}

// define submits a job directly. It returns the job's ID and the change that the State would deliver for it.
func (l *loop) define(t *testing.T, job nonce.Job, submitted time.Time) (nonce.JobID, Change) {
	job.Submitted = submitted
	require.NoError(t, l.complete(&job, submitted))
	value := board.EncodeJob(&job)
	id := nonce.NewJobID(l.cfg.Self, value)
	c := Change{Owner: l.cfg.Self, Key: definitionKey(id), Value: value}
	l.applyOwn([]Write{{Key: c.Key, Value: value}})
	return id, c
}

func (l *loop) stateOf(id nonce.JobID) nonce.State {
	return l.board.State(id, l.cfg.Workers(), time.Now())
}

func TestDelayedEchoOfOwnWritesIsIgnored(t *testing.T) {
	now := time.Now()
	l := bench(t)
	id, definition := l.define(t, sleepJob(nonce.All), now)
	l.plan(now)
	lease, _, _, _, _ := l.board.Said(id, l.cfg.Self)
	require.False(t, lease.Cells.Empty())
	old := Change{Owner: l.cfg.Self, Key: board.Key{Job: id, Part: board.PartLease}.String(), Value: board.EncodeLease(board.Lease{})}
	l.onFeed(feed{change: old}, now)
	again, _, _, _, _ := l.board.Said(id, l.cfg.Self)
	require.Equal(t, lease, again)

	l.applyOwn([]Write{{Key: definition.Key, Delete: true}})
	require.Equal(t, nonce.Canceled, l.stateOf(id))
	l.onFeed(feed{change: definition}, now)
	require.Equal(t, nonce.Canceled, l.stateOf(id), "the definition comes back after it was canceled")
	l.onFeed(feed{change: Change{Owner: l.cfg.Self, Key: definition.Key, Deleted: true}}, now)
	require.Equal(t, nonce.Canceled, l.stateOf(id))
	l.onFeed(feed{change: definition}, now)
	require.Equal(t, nonce.Running, l.stateOf(id), "somebody has really written it again")
}

func TestAbandonedCellIsNotMarkedDoneByALateSlice(t *testing.T) {
	now := time.Now()
	l := bench(t)
	id, _ := l.define(t, sleepJob(nonce.All), now)
	l.plan(now)
	cell := l.scanner.tasks[0].cell
	task := l.scanner.tasks[0]
	l.drop(id, []uint64{cell}, now)
	l.onEvent(event{task: task, end: true})
	require.Zero(t, l.Counters().Cells)
	require.Empty(t, l.own[id].segments)
	l.onEvent(event{task: task, hit: nonce.Result{Nonce: 7}})
	require.Len(t, l.own[id].found, 1, "but a result is never lost")
}

func TestWorkerLeavesJobsThatAreQueuedBehindOthers(t *testing.T) {
	now := time.Now()
	l := bench(t)
	idle, _ := l.define(t, sleepJob(nonce.All), now)
	l.writeLease(idle, l.ownOf(idle), false, now)
	for i := range maxActive {
		l.define(t, sleepJob(nonce.All), now.Add(-time.Duration(i+1)*time.Hour))
	}
	l.plan(now)
	require.Len(t, l.scanner.queued(), maxActive)
	require.True(t, l.pending[board.Key{Job: idle, Part: board.PartLease}.String()].write.Delete)
}

func TestWriteSupersededDuringACommitStaysPending(t *testing.T) {
	now := time.Now()
	l := bench(t)
	id, _ := l.define(t, sleepJob(nonce.All), now)
	l.plan(now)
	l.flush(now)
	first := <-l.batches
	require.Len(t, first, 1)
	l.finish(id, l.own[id], 0, nil, now)
	l.onPut(nil, now)
	l.flush(now.Add(board.Cadence(1)))
	second := <-l.batches
	require.Len(t, second, 2, "what is done, and the lease without it, in one commit")
	require.Equal(t, `{"cells":"0"}`, string(second[0].Value))
	require.NotEqual(t, first[0].Value, second[1].Value)
	l.onPut(nil, now)
	require.Empty(t, l.pending)
}

func TestResultsAreWrittenFirstWhenQuotaIsExceeded(t *testing.T) {
	now := time.Now()
	l := bench(t)
	id, _ := l.define(t, sleepJob(nonce.All), now)
	l.plan(now)
	l.finish(id, l.own[id], 0, nil, now)
	l.hit(id, l.own[id], event{hit: nonce.Result{Nonce: 7}}, now)
	next := func(err error) (keys []string) {
		now = now.Add(time.Minute)
		l.flush(now)
		for _, w := range <-l.batches {
			keys = append(keys, w.Key)
		}
		l.onPut(err, now)
		return keys
	}
	found := board.Key{Job: id, Part: board.PartFound}.String()
	require.Len(t, next(errDisk), 3)
	require.Equal(t, []string{found}, next(errDisk))
	require.Len(t, next(errDisk), 3, "what is deleted may make the room")
	require.Equal(t, []string{found}, next(nil))
	require.Len(t, next(errDisk), 2)
	require.Len(t, next(nil), 2, "no results are left to go first")
	require.Empty(t, l.pending)
}

func TestDoneSegmentsRecordTheirNumberOfResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		p := n.start(t, 1)
		id := submit(t, p, sleepJob(nonce.All, 0, 3))
		await(t, p, id)
		require.NoError(t, p.Release(context.Background()))
		value, _ := n.get(p.cfg.Self, board.Key{Job: id, Part: board.PartDone}.String())
		require.Equal(t, `{"cells":"0:100","results":"2"}`, value)
	})
}

func TestCellEndsWhenItsSlowestSliceFinishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScanner(&meter{})
		ctx, cancel := context.WithCancel(context.Background())
		for range 4 {
			go s.work(ctx)
		}
		defer cancel()
		defer s.close()
		// Slices take 50, 40, 30, 20 and 10 s.
		s.add(&search{def: &nonce.Job{Stop: nonce.All}, problem: downhill{}, meter: &meter{}, lane: &lane{}}, board.Cell{Range: nonce.Range{End: 5}})
		start := time.Now()
		e := <-s.events
		require.True(t, e.end)
		require.Equal(t, 50*time.Second, time.Since(start))
		settle(time.Minute)
		select {
		case <-s.events:
			t.Fatal("a cell ends once")
		default:
		}
	})
}

// downhill is a problem whose later nonces take less time.
type downhill struct{ hits }

func (downhill) Scan(r nonce.Range) (nonce.Result, bool) {
	time.Sleep(time.Duration(50-10*r.Start) * time.Second)
	return nonce.Result{}, false
}

func TestMeterDropsSamplesOlderThanItsWindow(t *testing.T) {
	var m meter
	at := func(s float64) time.Time { return time.Unix(1000, 0).Add(time.Duration(s * float64(time.Second))) }
	require.Zero(t, m.rate(at(0)))
	m.sample(at(0))
	require.Zero(t, m.rate(at(0)), "no time has passed")
	for s := range 20 {
		m.tried.Add(100)
		m.sample(at(float64(s) + 1))
		m.sample(at(float64(s) + 1.01)) // ignored: too soon after the previous sample
	}
	require.InDelta(t, 100, m.rate(at(20)), 1e-9)
	require.LessOrEqual(t, len(m.samples), 12)
	require.InDelta(t, 50, m.rate(at(25)), 10, "half of the window without work")
	require.Zero(t, m.rate(at(31)))
}

func TestMeterExcludesIdleTime(t *testing.T) {
	var m meter
	at := func(s int) time.Time { return time.Unix(1000+int64(s), 0) }
	m.sample(at(0))
	m.tried.Store(100)
	m.sample(at(1))
	m.sample(at(100))
	m.tried.Store(300)
	require.InDelta(t, 100, m.rate(at(102)), 1e-9, "since there is work again")
}

func TestRateIsAveragedOverSeveralCellsOfAnyDuration(t *testing.T) {
	for _, cell := range []int{1, 60} { // seconds
		var p rateMeter
		start := time.Unix(1000, 0)
		require.Zero(t, p.rate(0, start))
		now, done := start, uint64(0)
		for s := range 20 * cell {
			now, done = start.Add(time.Duration(s)*time.Second), uint64(s/cell*cell*100)
			p.sample(done, true, now)
			if s > 8*cell {
				require.InDelta(t, 100, p.rate(done, now), 13)
			}
		}
		require.LessOrEqual(t, len(p.samples), 12)
		require.Zero(t, p.rate(done, now.Add(time.Hour)), "nobody works any more")
		p.sample(done-100, true, now.Add(time.Second))
		require.Zero(t, p.rate(done-100, now.Add(2*time.Second)), "a worker took something back")
	}
}
