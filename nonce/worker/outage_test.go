package worker

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
)

func notWorking(c *Config) { c.Enabled = false }

// taking is length with runs of the duration d.
func taking(d time.Duration) cellFunc {
	return func(ctx context.Context, r nonce.Range) (string, error) {
		select {
		case <-time.After(d - time.Second):
		case <-ctx.Done():
		}
		return length(ctx, r)
	}
}

func singleAttempt(cells int) nonce.Job {
	job := execJob(1)
	job.Payload, job.Range.End = nonce.Program{Name: "p", Verify: 1, Attempts: 1}.Payload(), uint64(10*cells)
	return job
}

func (n *network) cutOff(peers ...*peer) {
	sides := map[nonce.ID]int{}
	for _, p := range peers {
		sides[p.cfg.Self] = 1
	}
	n.partition(sides)
}

func TestOutagesOfSubmittersAndWorkersFailNoJob(t *testing.T) {
	for _, workers := range []int{2, 19} {
		for _, lost := range []string{"submitter", "worker", "both"} {
			t.Run(fmt.Sprint(lost, "/", workers), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					n := newNetwork()
					peers := n.startAll(t, byte(workers), withProgram(taking(50*time.Second)))
					submitter := n.start(t, 99, withProgram(nil), notWorking)
					peers = append(peers, submitter)
					id := submit(t, submitter, singleAttempt(workers))
					for range 2 { // the runs end during the second outage
						settle(8 * time.Second)
						n.cutOff(map[string][]*peer{
							"submitter": {submitter}, "worker": peers[:1], "both": peers[workers*2/3:],
						}[lost]...)
						for range 20 {
							settle(time.Second)
							for _, p := range peers {
								require.NotEqual(t, nonce.Failed, progressOf(t, p, id).State)
							}
						}
						n.partition(nil)
					}
					for _, p := range peers {
						requireLengths(t, await(t, p, id), workers)
					}
				})
			})
		}
	}
}

func TestSubmitterRecordsNothingDuringALongOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		n.startAll(t, 2, withProgram(taking(50*time.Second)))
		submitter := n.start(t, 9, withProgram(nil), notWorking)
		id := submit(t, submitter, singleAttempt(2))
		settle(5 * time.Second)
		n.cutOff(submitter)
		settle(10 * time.Minute)
		require.Equal(t, nonce.NotCurrent, progressOf(t, submitter, id).Waiting.Cause)
		require.Equal(t, []string{definitionKey(id)}, n.keys(submitter.cfg.Self))
		n.partition(nil)
		settle(time.Second)
		requireLengths(t, await(t, submitter, id), 2)
	})
}

func TestSilentWorkerIsAwaitedAndItsLateResultKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		workers := n.startAll(t, 2, withProgram(taking(30*time.Second)))
		silent, crashed := workers[0], workers[1]
		submitter := n.start(t, 9, withProgram(nil), notWorking, func(c *Config) {
			c.Contact = func() nonce.Contact { return nonce.Contact{Down: map[nonce.ID]bool{crashed.cfg.Self: true}} }
		})
		id := submit(t, submitter, singleAttempt(2))
		settle(5 * time.Second)
		crashed.kill()
		n.setLive(crashed.cfg.Self, false)
		n.cutOff(silent)
		p := progressOf(t, submitter, id)
		require.Equal(t, nonce.Waiting{Cause: nonce.Unreachable, Workers: []nonce.ID{silent.cfg.Self}}, p.Waiting)
		require.Len(t, p.Failed, 1)

		require.Len(t, await(t, submitter, id).Failed, 2, "after the program's timeout")
		settle(time.Minute)
		n.partition(nil)
		settle(3 * thinAfter)
		requireLengths(t, await(t, submitter, id), 1)
	})
}
