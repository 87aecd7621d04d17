package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// cellFunc is a program as a function of its cell.
type cellFunc func(ctx context.Context, r nonce.Range) (string, error)

// withProgram gives a pool the program "p", with a time limit of a minute. If f is nil, the pool only knows the kind.
func withProgram(f cellFunc) func(*Config) {
	return func(c *Config) {
		c.Kinds["exec"] = nonce.ExecKind{}
		if f == nil {
			return
		}
		c.Programs = map[string]Program{"p": {Timeout: time.Minute, Run: func(ctx context.Context, request []byte) ([]byte, error) {
			var r struct {
				Start, End uint64 `json:",string"`
			}
			if err := json.Unmarshal(request, &r); err != nil {
				return nil, err
			}
			output, err := f(ctx, nonce.Range{Start: r.Start, End: r.End})
			return []byte(output), err
		}}}
	}
}

// length takes a second, and reports the length of the cell.
func length(ctx context.Context, r nonce.Range) (string, error) {
	select {
	case <-time.After(time.Second):
		return fmt.Sprintf(`{"nonce":"%d","value":{"Length": %d}}`, r.Start, r.Len()), nil
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

func hang(ctx context.Context, _ nonce.Range) (string, error) {
	<-ctx.Done()
	return "", ctx.Err()
}

// except is length for all cells but the one that starts at start.
func except(start uint64, f cellFunc) cellFunc {
	return func(ctx context.Context, r nonce.Range) (string, error) {
		if r.Start == start {
			return f(ctx, r)
		}
		return length(ctx, r)
	}
}

func prints(output string) cellFunc {
	return func(context.Context, nonce.Range) (string, error) { return output, nil }
}

// runCounter counts the runs of each cell.
type runCounter struct {
	mu     sync.Mutex
	counts map[uint64]int
}

func (c *runCounter) wrap(f cellFunc) cellFunc {
	c.counts = make(map[uint64]int)
	return func(ctx context.Context, r nonce.Range) (string, error) {
		c.mu.Lock()
		c.counts[r.Start]++
		c.mu.Unlock()
		return f(ctx, r)
	}
}

func (c *runCounter) of(start uint64) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counts[start]
}

// execJob has 20 cells of 10 nonces.
func execJob(verify int) nonce.Job {
	return nonce.Job{Kind: "exec", Payload: nonce.Program{Name: "p", Verify: verify}.Payload(), Range: nonce.Range{End: 200}, Stop: nonce.All, Cell: 10}
}

func requireLengths(t *testing.T, p nonce.Progress, cells int) {
	t.Helper()
	require.Len(t, p.Found, cells)
	for _, r := range p.Found {
		require.Equal(t, `{"Length":10}`, r.Value)
	}
}

func TestExecRunsEachCellVerifyTimes(t *testing.T) {
	for verify := 1; verify <= 3; verify++ {
		synctest.Test(t, func(t *testing.T) {
			var runs runCounter
			n := newNetwork()
			peers := n.startAll(t, 4, withProgram(runs.wrap(length)))
			bystander := n.start(t, 5, withProgram(nil))
			job := execJob(verify)
			job.Range = nonce.Range{Start: math.MaxUint64 - 200, End: math.MaxUint64}
			id := submit(t, bystander, job)
			p := await(t, bystander, id)
			require.Equal(t, nonce.Done, p.State)
			requireLengths(t, p, 20)
			for _, r := range p.Found {
				require.GreaterOrEqual(t, runs.of(r.Nonce), verify)
			}
			require.Zero(t, p.Duplicates)

			settle(2 * thinAfter)
			peers[0].WorkersChanged()
			settle(time.Minute)
			require.Empty(t, n.keys(peers[0].cfg.Self), "the end record replaces the workers' records")
			requireLengths(t, await(t, peers[0], id), 20)
		})
	}
}

func TestExecOutvotesAWrongWorker(t *testing.T) {
	for name, wrong := range map[string]cellFunc{
		"withheld": prints(""),
		"altered": func(_ context.Context, r nonce.Range) (string, error) {
			return fmt.Sprintf(`{"nonce":%d}`, r.Start), nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork()
				honest := n.startAll(t, 2, withProgram(length))[0]
				liar := n.start(t, 3, withProgram(wrong))
				id := submit(t, honest, execJob(2))
				p := await(t, honest, id)
				require.Equal(t, nonce.Done, p.State)
				requireLengths(t, p, 20)
				require.Positive(t, p.Exec.Disputed)
				all, err := honest.Contributions(t.Context(), id)
				require.NoError(t, err)
				require.Equal(t, liar.cfg.Self, all[2].Worker)
				require.Equal(t, []uint64{0, uint64(p.Exec.Disputed)}, []uint64{all[2].Accepted, all[2].Rejected})
			})
		})
	}
}

func TestExecFailsACellThatNoWorkerCanDecide(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		a := n.start(t, 1, withProgram(length))
		n.start(t, 2, withProgram(except(50, prints(""))))
		p := await(t, a, submit(t, a, execJob(2)))
		require.Equal(t, nonce.Failed, p.State)
		require.Equal(t, []nonce.Range{{Start: 50, End: 60}}, p.Failed)
		requireLengths(t, p, 19)
	})
}

func TestExecFailsACellAfterThreeRuns(t *testing.T) {
	var tooMany strings.Builder
	for n := 50; n < 60; n++ {
		fmt.Fprintf(&tooMany, `{"nonce":%d,"value":"%s"}`+"\n", n, strings.Repeat(`\"`, 2000))
	}
	for want, f := range map[string]cellFunc{
		"crashed  [31m":             func(context.Context, nonce.Range) (string, error) { return "", errors.New("crashed \x1b[31m") },
		"did not finish within 1m":  hang,
		"line 1 of the output":      prints("hello"),
		"a worker can publish at m": prints(tooMany.String()),
	} {
		for _, workers := range []byte{1, 4} {
			synctest.Test(t, func(t *testing.T) {
				var runs runCounter
				a := newNetwork().startAll(t, workers, withProgram(runs.wrap(except(50, f))))[0]
				id := submit(t, a, execJob(1))
				await(t, a, id)
				settle(time.Minute)
				p := await(t, a, id)
				require.Equal(t, nonce.Failed, p.State)
				require.Equal(t, []nonce.Range{{Start: 50, End: 60}}, p.Failed)
				require.Contains(t, p.Exec.Error, want)
				requireLengths(t, p, 19)
				if workers == 1 {
					require.Equal(t, 3, runs.of(50))
				}
			})
		}
	}
}

func TestExecRetriesOnAnotherWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		a := n.start(t, 1, withProgram(length))
		n.start(t, 2, withProgram(prints("broken")))
		p := await(t, a, submit(t, a, execJob(1)))
		require.Equal(t, nonce.Done, p.State)
		requireLengths(t, p, 20)
	})
}

func TestExecGivesUpOnABrokenProgram(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newNetwork().start(t, 1, withProgram(prints("broken")))
		job := execJob(1)
		job.Range.End = 100_000
		p := await(t, a, submit(t, a, job))
		require.Equal(t, nonce.Failed, p.State)
		require.Len(t, p.Failed, board.MaxFailedCells)
	})
}

// The cell kills the only worker, which runs three other cells at the same time and is restarted after each death.
func TestExecFailsOnlyTheCellThatKillsItsWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, fatal := newNetwork(), make(chan struct{}, 3)
		start := func() *peer {
			return n.start(t, 1, func(c *Config) { c.Threads = 4 }, withProgram(except(50, func(ctx context.Context, r nonce.Range) (string, error) {
				fatal <- struct{}{}
				return hang(ctx, r)
			})))
		}
		a := start()
		id := submit(t, a, execJob(1))
		for range 3 {
			<-fatal
			a.kill()
			a = start()
		}
		p := await(t, a, id)
		require.Equal(t, []nonce.Range{{Start: 50, End: 60}}, p.Failed)
		require.Contains(t, p.Exec.Error, "the worker died")
		requireLengths(t, p, 19)
		require.Empty(t, fatal)
	})
}

func TestExecCountsWorkersThatStayDead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, fatal := newNetwork(), make(chan byte, 5)
		observer := n.start(t, 9, withProgram(nil))
		var peers []*peer
		for i := range byte(5) {
			peers = append(peers, n.start(t, i+1, withProgram(except(50, func(ctx context.Context, r nonce.Range) (string, error) {
				fatal <- i
				return hang(ctx, r)
			}))))
		}
		id := submit(t, observer, execJob(1))
		for range 3 {
			victim := peers[<-fatal]
			victim.kill()
			n.setLive(victim.cfg.Self, false)
		}
		p := await(t, observer, id)
		require.Equal(t, []nonce.Range{{Start: 50, End: 60}}, p.Failed)
		requireLengths(t, p, 19)
	})
}

func TestExecRunEndsWithItsLease(t *testing.T) {
	for name, end := range map[string]func(*peer, nonce.JobID) error{
		"cancel":  func(p *peer, id nonce.JobID) error { return p.Cancel(context.Background(), id) },
		"pause":   func(p *peer, id nonce.JobID) error { return p.Pause(context.Background(), id) },
		"release": func(p *peer, _ nonce.JobID) error { return p.Release(context.Background()) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				running := make(chan struct{}, 1)
				a := newNetwork().start(t, 1, withProgram(func(ctx context.Context, r nonce.Range) (string, error) {
					running <- struct{}{}
					defer func() { <-running }()
					return hang(ctx, r)
				}))
				id := submit(t, a, execJob(1))
				settle(time.Second)
				require.Len(t, running, 1)
				require.NoError(t, end(a, id))
				settle(10 * time.Millisecond)
				require.Empty(t, running)
				p, err := a.Job(t.Context(), id)
				require.NoError(t, err)
				require.Empty(t, p.Exec.Error, "a stopped run has not failed")
			})
		})
	}
}

func TestExecJobReportsWhyItWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		a := n.start(t, 1, withProgram(nil))
		id := submit(t, a, execJob(2))
		for i, want := range []nonce.Cause{nonce.NoProgram, nonce.TooFewWorkers} {
			settle(time.Minute)
			p, err := a.Job(t.Context(), id)
			require.NoError(t, err)
			require.Equal(t, want, p.Waiting.Cause)
			require.Empty(t, p.Found)
			n.start(t, byte(2+i), withProgram(length))
		}
		requireLengths(t, await(t, a, id), 20)
	})
}

func TestExecJobsShareAWorkerByPriority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newNetwork().start(t, 1, withProgram(length))
		job := execJob(1)
		job.Range.End = 2000
		low := submit(t, a, job)
		job.Priority, job.Range.End = 3, 600
		await(t, a, submit(t, a, job))
		p, err := a.Job(t.Context(), low)
		require.NoError(t, err)
		require.InDelta(t, 200, p.Done, 20)
	})
}

func TestParseOutput(t *testing.T) {
	cell := nonce.Range{Start: 5, End: math.MaxUint64}
	results, err := parseOutput([]byte(`{"nonce":18446744073709551614}`+"\n\n"+`{"nonce":"5", "value": [1, "a b"]}`), cell)
	require.NoError(t, err)
	require.Equal(t, []nonce.Result{board.ValueResult(math.MaxUint64-1, "null"), board.ValueResult(5, `[1,"a b"]`)}, results)
	for output, want := range map[string]string{
		`7`:                                "not JSON of the form",
		`{"nonce":7,"value":"` + "\xff\"}": "not JSON of the form",
		`{"value":1}`:                      `"nonce" is missing`,
		`{"nonce":7.5}`:                    "not a whole number",
		`{"nonce":4}`:                      "outside the cell",
		"{\"nonce\":7}\n{\"nonce\":7}":     "line 2 of the output: nonce 7 has a result already",
		strings.Repeat("\n", MaxOutput+1):  "at most 65536",
		`{"nonce":7,"value":"` + strings.Repeat("x", board.MaxResultValue) + `"}`: "at most 16384",
	} {
		_, err := parseOutput([]byte(output), cell)
		require.ErrorContains(t, err, want)
	}
}

// Whatever a program prints, the results that a worker accepts reach other nodes unchanged.
func FuzzProgramOutput(f *testing.F) {
	f.Add([]byte(`{"nonce":"7","value":{"A":["<\u2028>"]}}` + "\n" + `{"nonce":8}`))
	f.Fuzz(func(t *testing.T, output []byte) {
		results, err := parseOutput(output, nonce.Range{End: nonce.MaxResults})
		if value := board.EncodeFound(results); err == nil && len(results) > 0 && len(value) <= board.MaxValue {
			got, err := board.DecodeFound(value, nonce.ID{})
			require.NoError(t, err)
			require.Equal(t, results, got)
		}
	})
}
