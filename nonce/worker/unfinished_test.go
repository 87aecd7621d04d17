package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// requireSearchedOrLeft checks that the progress and the outputs of an unfinished job account for every number, and returns those that
// are left.
func requireSearchedOrLeft(t *testing.T, p *peer, id nonce.JobID) board.RangeSet {
	t.Helper()
	var listed []nonce.Range
	for _, o := range outputsOf(t, p, id) {
		if o.State != nonce.Done {
			listed = append(listed, o.Range)
		}
	}
	job, left := progressOf(t, p, id), board.NewRangeSet(listed...)
	require.Equal(t, job.Total, job.Done+left.Len())
	require.Equal(t, left.Len()/job.Cell, job.LeftCells)
	if !job.Exec.HasList() {
		require.Equal(t, slices.Collect(left.Runs()), job.Left)
	}
	return left
}

func TestCanceledBatchKeepsItsOutputsAndContinues(t *testing.T) {
	withListAndRange(t, func(t *testing.T, list bool) {
		n, b := newNetwork(), newBatch(list, 200, nonce.Program{})
		workers, submitter := n.startAll(t, 3, b.worker(noCell)), n.start(t, 4, withProgram(nil))
		id := submit(t, submitter, b.Job)
		settle(3 * time.Second)
		require.NoError(t, submitter.Cancel(t.Context(), id))
		settle(2 * thinAfter)
		want, runs := outputsOf(t, submitter, id), b.total()
		left := requireSearchedOrLeft(t, submitter, id)
		require.InDelta(t, 200-runs, left.Len(), 3, "only the interrupted runs may be lost")
		require.Equal(t, itemTime, want[0].Took)

		for _, w := range workers {
			n.retire(w)
		}
		submitter.kill()
		submitter = n.start(t, 4, withProgram(nil))
		for _, p := range []*peer{submitter, n.start(t, 5, b.worker(noCell))} {
			job := progressOf(t, p, id)
			require.Equal(t, []any{nonce.Canceled, "", 0}, []any{job.State, job.Exec.Error, len(job.Failed)})
			require.Equal(t, want, outputsOf(t, p, id))
		}
		require.NoError(t, submitter.Retry(t.Context(), id))
		b.requireDone(t, submitter, id)
		require.Equal(t, runs+int(left.Len()), b.total())
	})
}

func TestCanceledSearchKeepsItsFindsAndContinues(t *testing.T) {
	for name, job := range map[string]nonce.Job{"plain": sleepJob(nonce.All, 1, 99), "with shares": hashJob(100)} {
		honest := func(c *Config) {
			honest(c)
			c.Kinds["sleep"] = sleepKind{}
		}
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork()
				worker, submitter := n.start(t, 1, honest), n.start(t, 2, honest, disabled)
				id := submit(t, submitter, job)
				settle(7 * time.Second)
				require.NoError(t, submitter.Cancel(t.Context(), id))
				settle(time.Minute)
				want := progressOf(t, worker, id)
				require.Equal(t, nonce.Canceled, want.State)
				require.NotZero(t, want.Done)

				n.retire(worker)
				submitter.kill()
				submitter, worker = n.start(t, 2, honest, disabled), n.start(t, 3, honest)
				requireSameOutcome(t, want, submitter)
				requireSameOutcome(t, want, worker)
				requireSearchedOrLeft(t, worker, id)
				require.NoError(t, submitter.Retry(t.Context(), id))
				end := await(t, submitter, id)
				require.Equal(t, end.Total, end.Done)
				require.Subset(t, end.Found, want.Found)
				require.Equal(t, want.LeftCells, worker.Counters().Cells)
			})
		})
	}
}

func TestJobThatFailsEarlyListsAllThatIsLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := newNetwork(), newBatch(false, 600, nonce.Program{Attempts: 1})
		a := n.start(t, 1, b.worker(func(cell int) bool { return cell >= 10 }))
		id := await(t, a, submit(t, a, b.Job)).ID
		require.Equal(t, "10:600", requireSearchedOrLeft(t, a, id).String())
		keeper := n.start(t, 2, withProgram(nil), keeping)
		settle(2 * thinAfter)
		n.retire(a)
		require.Equal(t, "10:600", requireSearchedOrLeft(t, keeper, id).String())
	})
}

func TestSubmitterThatWasTakenForGoneContinuesItsJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := newNetwork(), newBatch(false, 100, nonce.Program{})
		keeper, submitter := n.start(t, 1, b.worker(noCell)), n.start(t, 2, withProgram(nil))
		id := submit(t, submitter, b.Job)
		settle(3 * time.Second)
		definition, _ := n.get(submitter.cfg.Self, definitionKey(id))
		n.retire(submitter)
		require.Equal(t, keeper.cfg.Self, progressOf(t, keeper, id).Keeper)

		submitter = n.start(t, 2, withProgram(nil))
		require.NoError(t, submitter.node.Put(t.Context(), Write{Key: definitionKey(id), Value: []byte(definition)}))
		settle(time.Second)
		b.requireDone(t, submitter, id)
	})
}

// fullNode is a State whose failed commits exceed the quota.
type fullNode struct{ limitedNode }

func (fullNode) OverQuota(err error) bool { return errors.Is(err, errDisk) }

func TestCancelReportsAFullQuotaAndTakesEffectLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, cfg := newNetwork(), Config{Self: nonce.ID{1}, Kinds: nonce.NewKinds(sleepKind{})}
		state := &node{network: n, self: cfg.Self}
		pool, err := New(cfg, fullNode{limitedNode{state}})
		require.NoError(t, err)
		go pool.Run(t.Context())
		id, other := submit(t, &peer{Pool: pool}, sleepJob(nonce.All)), n.start(t, 2, disabled)
		n.mu.Lock()
		state.fail = 1
		n.mu.Unlock()
		require.ErrorIs(t, pool.Cancel(t.Context(), id), ErrNoRoom)
		require.Equal(t, nonce.Canceled, await(t, other, id).State)
	})
}

// version is a program whose result in each cell is the number v.
func version(v int) cellFunc {
	return func(_ context.Context, r nonce.Range) (string, error) {
		time.Sleep(time.Second)
		return fmt.Sprintf(`{"nonce":%d,"value":%d}`, r.Start, v), nil
	}
}

func TestTwoVersionsOfAProgramFailAVerifiedJob(t *testing.T) {
	for _, workers := range []byte{4, 20} {
		synctest.Test(t, func(t *testing.T) {
			n, job := newNetwork(), execJob(2)
			job.Cell = 4
			var peers []*peer
			for i := range workers {
				peers = append(peers, n.start(t, i+1, withProgram(version(int(i%2)))))
			}
			submitter := n.start(t, 99, withProgram(nil))
			id := submit(t, submitter, job)
			want := await(t, submitter, id)
			require.Equal(t, []any{nonce.Failed, true}, []any{want.State, want.Exec.Split})

			settle(2 * thinAfter)
			for _, p := range peers {
				n.retire(p)
			}
			got := progressOf(t, n.startAll(t, 2, withProgram(version(1)))[0], id)
			require.Equal(t, []any{nonce.Failed, true}, []any{got.State, got.Exec.Split})
			require.GreaterOrEqual(t, got.Exec.Disputed, want.Exec.Disputed)

			require.NoError(t, submitter.Retry(t.Context(), id))
			got = await(t, submitter, id)
			require.Equal(t, []any{nonce.Done, 0, 50}, []any{got.State, got.Exec.Disputed, len(got.Found)})
			for _, r := range got.Found {
				require.Equal(t, "1", r.Value)
			}
		})
	}
}

func TestOneOutvotedWorkerStaysInTheOutcomeOfADoneJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		peers := n.startAll(t, 3, withProgram(version(1)))
		wrong := n.start(t, 4, withProgram(func(ctx context.Context, r nonce.Range) (string, error) {
			return version(int(r.Start/10%2))(ctx, r) // it also confirms cells
		}))
		submitter := n.start(t, 5, withProgram(nil))
		want := await(t, submitter, submit(t, submitter, execJob(2)))
		require.Positive(t, want.Exec.Disputed)
		settle(2 * thinAfter)
		for _, p := range append(peers, wrong) {
			n.retire(p)
		}
		got := progressOf(t, n.start(t, 6, withProgram(nil)), want.ID)
		require.Equal(t, []any{nonce.Done, want.Exec.Disputed, []nonce.ID{wrong.cfg.Self}}, []any{got.State, got.Exec.Disputed, got.Outvoted})
	})
}

func TestDrainedWorkerFinishesItsRunsAndStartsNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, b := newNetwork(), newBatch(true, 10, nonce.Program{})
		slow := b.worker(func(int) bool { time.Sleep(10 * time.Second); return false })
		a, other := n.start(t, 1, slow), n.start(t, 2, slow)
		id := submit(t, other, b.Job)
		settle(5 * time.Second)
		running := progressOf(t, other, id).Running
		require.Len(t, running, 2)
		require.ElementsMatch(t, []nonce.ID{a.cfg.Self, other.cfg.Self}, []nonce.ID{running[0].Worker, running[1].Worker})
		require.Equal(t, b.Items[running[0].Range.Start], running[0].Item)

		idle, resume, err := a.Drain(t.Context(), id)
		require.NoError(t, err)
		<-idle
		settle(15 * time.Second)
		require.Equal(t, uint64(1), a.Counters().Cells)
		resume()
		b.requireDone(t, other, id)
		require.Greater(t, a.Counters().Cells, uint64(1))
		require.Equal(t, 10, b.total())
	})
}

func TestExactProgramCountsWhenItIsNoticedAfterItsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newNetwork().start(t, 1, withProgram(nil), func(c *Config) {
			c.Programs = map[string]Program{"p": {Timeout: time.Second, Exact: true, Run: func(context.Context, []byte) ([]byte, error) {
				time.Sleep(2 * time.Second)
				return []byte("0"), nil
			}}}
		})
		b := newBatch(true, 1, nonce.Program{Attempts: 1})
		b.requireDone(t, a, submit(t, a, b.Job))
	})
}
