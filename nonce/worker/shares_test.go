package worker

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// hashKind is work with shares whose nonces take 5 ms each. A lazy worker skips every second cell that it is given.
type hashKind struct{ lazy bool }

const hashCell = 200

func (hashKind) Name() string                               { return "hash" }
func (hashKind) Complete(*nonce.Job) error                  { return nil }
func (k hashKind) Open(j *nonce.Job) (nonce.Problem, error) { return k.OpenTarget(j, j.Target), nil }

func (k hashKind) OpenTarget(_ *nonce.Job, t nonce.Target) nonce.Problem {
	return &hashProblem{target: t, lazy: k.lazy, skips: make(map[uint64]bool)}
}

type hashProblem struct {
	target nonce.Target
	lazy   bool
	skips  map[uint64]bool // by cell; used by the worker's only thread
}

func (p *hashProblem) Scan(r nonce.Range) (nonce.Result, bool) {
	if cell := r.Start / hashCell; p.lazy {
		if _, seen := p.skips[cell]; !seen {
			p.skips[cell] = len(p.skips)%2 == 1
		}
		if p.skips[cell] {
			return nonce.Result{}, false
		}
	}
	for n := r.Start; n < r.End; n++ {
		if hash, ok := p.Verify(n); ok {
			time.Sleep(time.Duration(n+1-r.Start) * 5 * time.Millisecond)
			return nonce.Result{Nonce: n, Hash: hash}, true
		}
	}
	time.Sleep(time.Duration(r.Len()) * 5 * time.Millisecond)
	return nonce.Result{}, false
}

func (p *hashProblem) Verify(n uint64) (nonce.Hash, bool) {
	h := nonce.Hash(sha256.Sum256(binary.BigEndian.AppendUint64(nil, n)))
	return h, h.Meets(p.target)
}

func (*hashProblem) Rate() float64 { return 200 }

// hashJob is a job in cells of 1 s, in which one nonce in 256 is a result.
func hashJob(cells uint64) nonce.Job {
	return nonce.Job{Kind: "hash", Range: nonce.Range{End: cells * hashCell}, Target: nonce.Target{0: 1}, Stop: nonce.All, Cell: hashCell}
}

func honest(c *Config) { c.Kinds = nonce.NewKinds(hashKind{}) }

// released makes a pool behave like a version without shares.
func released(c *Config) { c.Kinds = nonce.NewKinds(struct{ nonce.Kind }{hashKind{}}) }

func disabled(c *Config) { c.Enabled = false }

// requireAllResults checks that a finished hashJob has every result of its range.
func requireAllResults(t *testing.T, got nonce.Progress) {
	t.Helper()
	var want, found []uint64
	for n := range got.Total {
		if _, ok := (&hashProblem{target: got.Target}).Verify(n); ok {
			want = append(want, n)
		}
	}
	for _, r := range got.Found {
		found = append(found, r.Nonce)
	}
	require.NotEmpty(t, want)
	require.Equal(t, want, found)
	require.Equal(t, got.Total, got.Done)
}

func progressOf(t *testing.T, p *peer, id nonce.JobID) nonce.Progress {
	t.Helper()
	got, err := p.Job(context.Background(), id)
	require.NoError(t, err)
	return got
}

func TestEveryCheaterIsFoundAndNoResultIsMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		lazy := func(id nonce.ID) bool { return id[0]%5 == 0 }
		peers := n.startAll(t, 10, func(c *Config) { c.Kinds = nonce.NewKinds(hashKind{lazy: lazy(c.Self)}) })
		id := submit(t, peers[0], hashJob(200))
		for _, p := range peers {
			got := await(t, p, id)
			requireAllResults(t, got)
			require.Equal(t, nonce.ProofShares, got.Proof)
		}
		settle(5 * time.Second)
		for _, p := range peers {
			parts, err := p.Contributions(context.Background(), id)
			require.NoError(t, err)
			require.Len(t, parts, 10)
			for _, c := range parts {
				require.Equal(t, lazy(c.Worker), c.Excluded == nonce.Disregarded, "%+v", c)
				require.Equal(t, lazy(c.Worker), c.Rejected > 0 && c.Accepted == 0, "%+v", c)
			}
		}
	})
}

func TestCellsOfAWorkerWithoutSharesAreConfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		current, old := n.start(t, 1, honest), n.start(t, 2, released)
		got := await(t, current, submit(t, current, hashJob(40)))
		requireAllResults(t, got)
		require.Equal(t, nonce.ProofShares, got.Proof)
		require.NotZero(t, old.Counters().Cells)
		require.EqualValues(t, 40, current.Counters().Cells)

		got = await(t, current, submit(t, old, hashJob(40)))
		requireAllResults(t, got)
		require.Equal(t, nonce.ProofNone, got.Proof)
		require.Zero(t, got.Duplicates)
	})
}

func TestJobEndsUnderAWaiverWhenNoWorkerHasShares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		client := n.start(t, 1, honest, disabled)
		n.start(t, 2, released)
		id := submit(t, client, hashJob(20))
		for _, p := range []*peer{client, n.start(t, 3, honest, disabled)} {
			got := await(t, p, id)
			requireAllResults(t, got)
			require.Equal(t, nonce.ProofWaived, got.Proof)
		}
	})
}

func TestRestartKeepsTheShares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		p := n.start(t, 1, honest)
		id := submit(t, p, hashJob(20))
		settle(10500 * time.Millisecond)
		p.kill()
		again := n.start(t, 1, honest)
		got := await(t, again, id)
		requireAllResults(t, got)
		require.Equal(t, nonce.ProofShares, got.Proof)
		require.LessOrEqual(t, again.Counters().Cells, uint64(12))
	})
}

func TestSharesOfTheLargestProvableJobFitOneWorker(t *testing.T) {
	l, now := bench(t), time.Now()
	l.cfg.Kinds["hash"] = hashKind{}
	job := hashJob(1)
	job.Range.End, job.Cell = 1<<32, 1<<20
	id, _ := l.define(t, job, now)
	require.NotNil(t, l.board.ShareProblem(id))
	o := l.ownOf(id)
	for cell := range uint64(128) { // a thirty-second of the cells, with the longest usual encoding of 16 shares
		var shares []uint64
		for i := range uint64(16) {
			shares = append(shares, cell<<20+i/4<<18+[]uint64{0, 1 << 13, 1 << 16, 1 << 17}[i%4])
		}
		l.finish(id, o, cell, shares, now)
	}
	require.Len(t, o.segments, board.MaxSegments/32)

	job.Cell--
	id, _ = l.define(t, job, now)
	require.Nil(t, l.board.ShareProblem(id))
}

func TestShortJobDoesNotWaitForTheCellOfALongOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		peers := n.startAll(t, 2)
		laptop := n.start(t, 3, disabled)
		submit(t, laptop, nonce.Job{Kind: "sleep", Range: nonce.Range{End: 1 << 30}, Cell: 1 << 20})
		laptop.kill()
		settle(time.Minute)
		start := time.Now()
		got := await(t, peers[0], submit(t, peers[0], nonce.Job{Kind: "sleep", Range: nonce.Range{End: 100}}))
		require.Equal(t, nonce.Exhausted, got.State)
		require.Less(t, time.Since(start), 3*time.Second, "1 s of work at half of each worker's time")
	})
}

func TestPauseHoldsAcrossARestartUntilResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, n := context.Background(), newNetwork()
		client, w := n.start(t, 1, disabled), n.start(t, 2)
		id := submit(t, client, sleepJob(nonce.All))
		settle(10 * time.Second)
		parts, err := client.Contributions(ctx, id)
		require.NoError(t, err)
		require.InDelta(t, 100, parts[0].Rate, 30)
		require.NoError(t, w.Pause(ctx, id))
		w.kill()
		w = n.start(t, 2)
		settle(time.Minute)
		require.Zero(t, w.Counters().Tried)
		got := progressOf(t, client, id)
		require.Equal(t, nonce.Waiting{Cause: nonce.Paused, Workers: []nonce.ID{w.cfg.Self}}, got.Waiting)
		require.NotZero(t, got.Done)

		require.NoError(t, w.Refuse(ctx, id))
		settle(time.Second)
		require.Equal(t, nonce.Refused, progressOf(t, client, id).Waiting.Cause)
		await(t, client, submit(t, client, sleepJob(nonce.First, 1))) // other jobs still run

		require.NoError(t, w.Resume(ctx, id))
		require.Equal(t, nonce.Done, await(t, client, id).State)
		require.ErrorIs(t, w.Pause(ctx, id), ErrOver)
		require.ErrorIs(t, w.Pause(ctx, nonce.JobID{1}), ErrNotFound)
	})
}

func TestWorkerThatIsNotListedYetDoesNotAskForWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newNetwork().start(t, 1, func(c *Config) { c.Workers = func() []nonce.Worker { return nil } })
		require.Zero(t, progressOf(t, p, submit(t, p, sleepJob(nonce.All))).Waiting)
	})
}

func TestWorkerReportsUntrustedSubmitter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		client, w := n.start(t, 1, disabled), n.start(t, 2, func(c *Config) { c.Trusted = nil })
		id := submit(t, client, sleepJob(nonce.First, 1))
		settle(time.Second)
		require.Equal(t, nonce.Waiting{Cause: nonce.Untrusted, Workers: []nonce.ID{w.cfg.Self}}, progressOf(t, client, id).Waiting)
		for range maxJobs - 1 {
			settle(time.Second)
			submit(t, client, sleepJob(nonce.First, 1))
		}
		settle(time.Minute)
		require.Len(t, n.keys(w.cfg.Self), maxUntrusted)

		w.kill()
		n.start(t, 2)
		require.Equal(t, nonce.Done, await(t, client, id).State)
		settle(time.Second)
		require.False(t, slices.Contains(n.keys(w.cfg.Self), board.Key{Job: id, Part: board.PartStatus}.String()))
	})
}
