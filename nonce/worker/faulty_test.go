package worker

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/callback"
	"github.com/p2pnode/p2pnode/nonce"
)

// blocksUntil returns a program that ignores its context.
func blocksUntil(release <-chan struct{}) cellFunc {
	return func(context.Context, nonce.Range) (string, error) {
		<-release
		return "", nil
	}
}

func TestRunThatIgnoresItsContextFailsAtItsTimeout(t *testing.T) {
	for _, workers := range []byte{1, 3, 20} {
		synctest.Test(t, func(t *testing.T) {
			release := make(chan struct{})
			defer close(release)
			peers := newNetwork().startAll(t, workers, withProgram(except(50, blocksUntil(release))))
			p := await(t, peers[0], submit(t, peers[0], execJob(1)))
			require.Equal(t, nonce.Failed, p.State)
			require.Contains(t, p.Exec.Error, "did not finish within 1m0s")
			requireLengths(t, p, 19)
			abandoned := 0
			for _, worker := range peers {
				abandoned += worker.Abandoned()["function p"]
			}
			require.Equal(t, 3, abandoned, "one for each attempt")

			next := execJob(1)
			next.Range.Start = 100
			require.Equal(t, nonce.Done, await(t, peers[0], submit(t, peers[0], next)).State)
		})
	}
}

func TestResultAfterTheTimeoutDoesNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		givesUp := func(ctx context.Context, _ nonce.Range) (string, error) {
			<-ctx.Done()
			return "", nil
		}
		worker := newNetwork().start(t, 1, withProgram(except(50, givesUp)))
		require.Equal(t, nonce.Failed, await(t, worker, submit(t, worker, execJob(1))).State)
	})
}

func TestPoolStopsDespiteARunThatIgnoresItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		defer close(release)
		worker := newNetwork().start(t, 1, withProgram(blocksUntil(release)))
		submit(t, worker, execJob(1))
		settle(10 * time.Second)
		began := time.Now()
		worker.kill()
		require.Equal(t, callback.Grace, time.Since(began))
	})
}

func TestWorkerDeclinesAFunctionWithTooManyAbandonedCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		worker := newNetwork().start(t, 1, withProgram(blocksUntil(release)))
		job := execJob(1)
		job.Range.End = 1000
		id := submit(t, worker, job)
		settle(2 * time.Hour)
		require.Equal(t, map[string]int{"function p": callback.MaxAbandoned}, worker.Abandoned())
		require.Equal(t, nonce.Faulty, progressOf(t, worker, id).Waiting.Cause)
		require.Equal(t, nonce.Done, await(t, worker, submit(t, worker, sleepJob(nonce.First, 3))).State)

		close(release)
		await(t, worker, id)
		require.Empty(t, worker.Abandoned())
	})
}

// faultyKind is sleepKind, except that it calls fault in one method for the jobs whose payload is 7.
type faultyKind struct {
	sleepKind
	method string
	fault  func()
}

func (k faultyKind) enter(method string, payload []byte) {
	if method == k.method && payload[0] == 7 {
		k.fault()
	}
}

func (k faultyKind) Complete(j *nonce.Job) error {
	k.enter("Complete", j.Payload)
	return k.sleepKind.Complete(j)
}

func (k faultyKind) Open(j *nonce.Job) (nonce.Problem, error) {
	k.enter("Open", j.Payload)
	return faultyProblem{j.Payload, k}, nil
}

type faultyProblem struct {
	hits
	kind faultyKind
}

func (p faultyProblem) Scan(r nonce.Range) (nonce.Result, bool) {
	p.kind.enter("Scan", p.hits)
	return p.hits.Scan(r)
}

func (p faultyProblem) Verify(n uint64) (nonce.Hash, bool) {
	p.kind.enter("Verify", p.hits)
	return p.hits.Verify(n)
}

func TestKindThatHangsOrPanicsHarmsOnlyItsJob(t *testing.T) {
	for _, method := range []string{"Complete", "Open", "Scan", "Verify"} {
		for _, hangs := range []bool{true, false} {
			synctest.Test(t, func(t *testing.T) {
				release := make(chan struct{})
				defer close(release)
				var faults atomic.Int32
				kind := faultyKind{method: method, fault: func() {
					if faults.Add(1); hangs {
						<-release
					}
					panic("a bug")
				}}
				n := newNetwork()
				submitter := n.start(t, 1, notWorking)
				worker := n.start(t, 2, func(c *Config) { c.Kinds["sleep"] = kind })
				id := submit(t, submitter, sleepJob(nonce.First, 7))
				if method == "Complete" {
					_, err := worker.Submit(t.Context(), sleepJob(nonce.First, 7))
					require.ErrorContains(t, err, "the function")
				}
				settle(3 * time.Minute)
				require.Positive(t, faults.Load(), method)
				require.Equal(t, hangs, worker.Abandoned()["kind sleep"] > 0, method)
				if method == "Scan" {
					p := progressOf(t, submitter, id)
					require.Equal(t, nonce.Faulty, p.Waiting.Cause)
					require.Zero(t, p.Done, "a failed scan must not count as a search")
				}
				require.Len(t, await(t, submitter, submit(t, submitter, sleepJob(nonce.First, 3))).Found, 1, method)

				n.start(t, 3)
				require.Len(t, await(t, submitter, id).Found, 1, method)
			})
		}
	}
}
