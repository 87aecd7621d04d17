package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
)

const itemTime = 100 * time.Millisecond

var errMount = &RunError{Err: errors.New("ended with exit status 3"), ExitStatus: 3, Stderr: "no such file"}

// batch is a job whose cell i has the result i, either as a list or as a range. It counts the runs of each cell.
type batch struct {
	nonce.Job
	runs []atomic.Int32
}

func newBatch(list bool, cells int, p nonce.Program) *batch {
	p.Name, p.Verify = "p", max(p.Verify, 1)
	b := &batch{runs: make([]atomic.Int32, cells)}
	b.Job = nonce.Job{Kind: "exec", Payload: p.Payload(), Range: nonce.Range{End: uint64(cells)}, Cell: 1, Stop: nonce.All}
	for i := 0; list && i < cells; i++ {
		b.Items = append(b.Items, strconv.Itoa(i))
	}
	return b
}

// worker gives a pool a program that takes itemTime, or fails at once for the cells that fails selects.
func (b *batch) worker(fails func(cell int) bool) func(*Config) {
	return func(c *Config) {
		c.Kinds["exec"], c.Keep = nonce.ExecKind{}, true
		c.Programs = map[string]Program{"p": {Timeout: time.Hour, Run: func(ctx context.Context, request []byte) ([]byte, error) {
			var r struct {
				Start int `json:",string"`
				Item  *string
			}
			if err := json.Unmarshal(request, &r); err != nil {
				return nil, err
			}
			if b.runs[r.Start].Add(1); fails(r.Start) {
				return nil, errMount
			}
			if time.Sleep(itemTime); r.Item != nil {
				return []byte(*r.Item), ctx.Err()
			}
			return fmt.Appendf(nil, `{"nonce":%d,"value":%[1]d}`, r.Start), ctx.Err()
		}}}
	}
}

func noCell(int) bool    { return false }
func everyCell(int) bool { return true }

func (b *batch) total() (n int) {
	for i := range b.runs {
		n += int(b.runs[i].Load())
	}
	return n
}

func outputsOf(t *testing.T, p *peer, id nonce.JobID) []nonce.Output {
	t.Helper()
	outputs, err := p.Outputs(t.Context(), id, 0, nonce.MaxItems)
	require.NoError(t, err)
	return outputs
}

func (b *batch) requireDone(t *testing.T, p *peer, id nonce.JobID) {
	t.Helper()
	require.Equal(t, nonce.Done, await(t, p, id).State)
	outputs := outputsOf(t, p, id)
	require.Len(t, outputs, len(b.runs))
	for i, o := range outputs {
		if o.Value != strconv.Itoa(i) || b.Items != nil && o.Item != b.Items[i] {
			t.Fatalf("output %d is %+v", i, o)
		}
	}
}

func withListAndRange(t *testing.T, test func(t *testing.T, list bool)) {
	t.Run("list", func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, true) }) })
	t.Run("range", func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, false) }) })
}

func TestBatchHasMoreResultsThanOneValueHolds(t *testing.T) {
	withListAndRange(t, func(t *testing.T, list bool) {
		n, b := newNetwork(), newBatch(list, nonce.MaxResults+50, nonce.Program{})
		worker, submitter := n.start(t, 1, b.worker(noCell), func(c *Config) { c.Threads = 8 }), n.start(t, 2, withProgram(nil))
		id := submit(t, submitter, b.Job)
		b.requireDone(t, submitter, id)
		require.Equal(t, len(b.runs), b.total())

		settle(2 * thinAfter)
		require.NotContains(t, strings.Join(n.keys(worker.cfg.Self), " "), "journal")
		b.requireDone(t, n.start(t, 3, withProgram(nil)), id)
		require.NoError(t, submitter.Remove(t.Context(), id))
		settle(time.Minute)
		require.Empty(t, append(n.keys(worker.cfg.Self), n.keys(submitter.cfg.Self)...))
	})
}

func TestBatchKeepsUnequalWorkersBusyAndRepeatsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := newNetwork(), newBatch(true, 600, nonce.Program{})
		peers := append(n.startAll(t, 2, b.worker(noCell)), n.start(t, 3, b.worker(noCell), func(c *Config) { c.Threads = 4 }))
		n.mu.Lock()
		for _, p := range peers {
			p.node.latency = 20 * time.Millisecond
		}
		n.mu.Unlock()
		began := time.Now()
		b.requireDone(t, peers[0], submit(t, peers[0], b.Job))
		require.Less(t, time.Since(began), 600/6*itemTime*12/10)
		require.Equal(t, 600, b.total())
	})
}

func TestBatchIsCompletedByTheOnlyHealthyWorker(t *testing.T) {
	withListAndRange(t, func(t *testing.T, list bool) {
		n, b := newNetwork(), newBatch(list, 30, nonce.Program{})
		n.startAll(t, 5, b.worker(everyCell))
		healthy := n.start(t, 9, b.worker(func(int) bool { time.Sleep(3 * time.Second); return false }))
		b.requireDone(t, healthy, submit(t, healthy, b.Job))
		require.LessOrEqual(t, b.total(), 2*30+5)
	})
}

func TestFailingWorkerBacksOffAndResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b, began := newNetwork(), newBatch(true, 400, nonce.Program{}), time.Now()
		a := n.start(t, 1, b.worker(func(int) bool { return time.Since(began) < 15*time.Second }))
		n.start(t, 2, b.worker(noCell))
		id := submit(t, a, b.Job)
		settle(14 * time.Second)
		parts, err := a.Contributions(t.Context(), id)
		require.NoError(t, err)
		require.True(t, parts[0].Failing)
		require.LessOrEqual(t, parts[0].Failed, uint64(10))
		b.requireDone(t, a, id)
		require.Greater(t, a.Counters().Cells, uint64(50))
	})
}

func TestBatchSurvivesAnOutageOfAllWorkers(t *testing.T) {
	for cells, outage := range map[int]time.Duration{1: 14 * time.Second, 100: 20 * time.Second} {
		withListAndRange(t, func(t *testing.T, list bool) {
			b, began := newBatch(list, cells, nonce.Program{}), time.Now()
			a := newNetwork().startAll(t, 3, b.worker(func(int) bool { return time.Since(began) < outage }))[0]
			b.requireDone(t, a, submit(t, a, b.Job))
		})
	}
}

func TestRetriesBackOffAndChangeWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, began := newBatch(false, 1, nonce.Program{Attempts: 5, Backoff: 2 * time.Second}), time.Now()
		a := newNetwork().startAll(t, 5, b.worker(everyCell))[0]
		id := submit(t, a, b.Job)
		settle(time.Second)
		require.Equal(t, nonce.Backoff, progressOf(t, a, id).Waiting.Cause)
		p := await(t, a, id)
		require.InDelta(t, 2+4+8+16+2, time.Since(began).Seconds(), 2)
		require.Equal(t, []any{nonce.Failed, 3, "no such file", 5}, []any{p.State, p.Exec.ExitStatus, p.Exec.Stderr, b.total()})
		parts, err := a.Contributions(t.Context(), id)
		require.NoError(t, err)
		require.Len(t, parts, 5, "each worker has made one attempt")
	})
}

func TestListWithManyBadItemsRunsToItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, began := newBatch(true, 400, nonce.Program{Attempts: 2}), time.Now()
		a := newNetwork().start(t, 1, b.worker(func(cell int) bool { return cell%5 > 0 }))
		p := await(t, a, submit(t, a, b.Job))
		require.Equal(t, []uint64{80, 320}, []uint64{p.Done, p.Exec.FailedCells})
		require.Less(t, time.Since(began), 30*time.Second, "bad items must not make the worker step back again and again")
		settle(2 * thinAfter)
		require.Equal(t, "no such file", outputsOf(t, a, p.ID)[399].Failure.Stderr)
	})
}

func TestRetryRunsOnlyTheFailedCells(t *testing.T) {
	withListAndRange(t, func(t *testing.T, list bool) {
		n, b := newNetwork(), newBatch(list, 20, nonce.Program{})
		worker, submitter := n.start(t, 1, b.worker(func(cell int) bool { return cell%10 == 7 })), n.start(t, 2, withProgram(nil))
		id := submit(t, submitter, b.Job)
		require.ErrorIs(t, submitter.Retry(t.Context(), id), ErrRunning)
		await(t, submitter, id)
		require.ErrorIs(t, worker.Retry(t.Context(), id), ErrNotSubmitter)
		require.NoError(t, submitter.Retry(t.Context(), id))
		require.Equal(t, nonce.Failed, await(t, submitter, id).State)
		require.Equal(t, 18+2*6, b.total())

		n.retire(worker)
		submitter.kill()
		submitter, worker = n.start(t, 2, withProgram(nil)), n.start(t, 3, b.worker(noCell))
		require.Equal(t, 3, outputsOf(t, worker, id)[17].Failure.ExitStatus)
		require.NoError(t, submitter.Retry(t.Context(), id))
		b.requireDone(t, submitter, id)
		require.NoError(t, submitter.Retry(t.Context(), id))
		settle(2 * thinAfter)
		n.retire(submitter)
		b.requireDone(t, n.start(t, 4, b.worker(noCell)), id)
		require.Equal(t, 18+2*7, b.total())
	})
}

func TestRetryDiscardsDisputedReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		a, wrong := n.start(t, 1, withProgram(length)), n.start(t, 2, withProgram(except(50, prints(""))))
		id := submit(t, a, execJob(2))
		require.Contains(t, await(t, a, id).Exec.Error, "different results")
		wrong.kill()
		n.start(t, 2, withProgram(length))
		require.NoError(t, a.Retry(t.Context(), id))
		requireLengths(t, await(t, a, id), 20)
	})
}

func TestResultsSurviveRestartsAndRetirements(t *testing.T) {
	withListAndRange(t, func(t *testing.T, list bool) {
		n, b := newNetwork(), newBatch(list, 150, nonce.Program{})
		worker, submitter := n.start(t, 1, b.worker(noCell)), n.start(t, 2, withProgram(nil))
		keeper := n.start(t, 3, withProgram(nil), keeping)
		id := submit(t, submitter, b.Job)
		settle(3 * time.Second)
		worker.kill()
		worker = n.start(t, 1, b.worker(noCell))
		settle(3 * time.Second)
		n.retire(worker)
		submitter.kill() // so that the keeper must record the next retirement
		n.setLive(submitter.cfg.Self, false)
		worker = n.start(t, 4, b.worker(noCell))
		settle(3 * time.Second)
		n.retire(worker)
		worker = n.start(t, 5, b.worker(noCell))
		b.requireDone(t, keeper, id)
		for i, old := range []*peer{worker, submitter, keeper} {
			b.requireDone(t, n.start(t, byte(6+i), b.worker(noCell)), id)
			n.retire(old)
		}
		b.requireDone(t, n.start(t, 9, b.worker(noCell)), id)
		require.LessOrEqual(t, b.total(), 150+3*int(leaseAhead/itemTime), "a crash repeats only the runs since the last commit")
	})
}

func TestQueuedItemThatKillsItsWorkerFailsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b, fatal := newNetwork(), newBatch(true, 40, nonce.Program{}), make(chan struct{}, 1)
		program := b.worker(func(cell int) bool {
			if cell == 20 {
				fatal <- struct{}{}
			}
			return false
		})
		a := n.start(t, 1, program)
		id := submit(t, a, b.Job)
		for progressOf(t, a, id).State == nonce.Running {
			select {
			case <-fatal:
				a.kill()
				a = n.start(t, 1, program)
			case <-time.After(time.Second):
			}
			require.LessOrEqual(t, int(b.runs[20].Load()), nonce.DefaultAttempts+1)
		}
		require.Equal(t, []nonce.Range{{Start: 20, End: 21}}, await(t, a, id).Failed)
	})
}

func TestQueuedItemsDoNotWaitBehindASlowOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBatch(true, 60, nonce.Program{})
		a := newNetwork().startAll(t, 2, b.worker(func(cell int) bool {
			if cell == 20 {
				<-t.Context().Done()
			}
			return false
		}))[0]
		id := submit(t, a, b.Job)
		settle(15 * time.Second)
		require.Equal(t, uint64(59), progressOf(t, a, id).Done)
		require.NoError(t, a.Cancel(t.Context(), id))
		require.Equal(t, "59", outputsOf(t, a, id)[59].Value, "a canceled job still shows its outputs")
	})
}

type limitedNode struct{ *node }

func (limitedNode) FreeBytes(context.Context) (int, error) { return 30_000, nil }

func (limitedNode) OverQuota(error) bool { return false }

func TestListThatDoesNotFitIsRefusedOrEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{Self: nonce.ID{1}, Enabled: true, Threads: 1, Kinds: DefaultKinds()}
		withProgram(prints(strings.Repeat("x", 1000)))(&cfg)
		pool, err := New(cfg, limitedNode{&node{network: newNetwork(), self: cfg.Self}})
		require.NoError(t, err)
		go pool.Run(t.Context())
		_, err = pool.Submit(t.Context(), newBatch(true, 400, nonce.Program{}).Job)
		require.ErrorIs(t, err, ErrNoRoom)

		a := &peer{Pool: pool}
		p := await(t, a, submit(t, a, newBatch(true, 100, nonce.Program{}).Job))
		require.Equal(t, []any{nonce.Failed, uint64(9)}, []any{p.State, p.Done})
		require.Contains(t, p.Exec.Error, "no room")
	})
}
