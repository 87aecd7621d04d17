package worker

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// sleepingKind is sleepKind with the given time for each nonce.
type sleepingKind struct {
	sleepKind
	hits
	perNonce time.Duration
}

func (k sleepingKind) Open(*nonce.Job) (nonce.Problem, error) { return k, nil }

func (k sleepingKind) Scan(r nonce.Range) (nonce.Result, bool) {
	time.Sleep(time.Duration(r.Len()) * k.perNonce)
	return nonce.Result{}, false
}

// searchTime returns the virtual time of a search that has about the given seconds of work for each fast worker.
func searchTime(t *testing.T, fast, seconds int, withSlow bool) (took time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		n, perNonce := newNetwork(), 10*time.Millisecond
		peers := n.startAll(t, byte(fast), func(c *Config) {
			c.Kinds["sleep"] = sleepingKind{perNonce: perNonce + time.Duration(c.Self[0])*37*time.Microsecond} // not in lockstep
		})
		if withSlow {
			n.start(t, 99, func(c *Config) { c.Kinds["sleep"] = sleepingKind{perNonce: 100 * perNonce} })
		}
		job, began := sleepJob(nonce.All), time.Now()
		job.Range.End, job.Cell = uint64(100*fast*seconds), 0
		require.Equal(t, nonce.Done, await(t, peers[0], submit(t, peers[0], job)).State)
		took = time.Since(began)
	})
	return took
}

func TestSlowWorkerBarelyDelaysASearch(t *testing.T) {
	for fast, lengths := range map[int][]int{2: {3, 5, 10, 20, 60}, 19: {10}} {
		for _, seconds := range lengths {
			t.Run(fmt.Sprint(fast, "x", seconds), func(t *testing.T) {
				without, with := searchTime(t, fast, seconds, false), searchTime(t, fast, seconds, true)
				t.Logf("%v without, %v with the slow worker: %.2f", without, with, with.Seconds()/without.Seconds())
				require.LessOrEqual(t, with, without*12/10)
			})
		}
	}
}

func TestSlowRunIsRepeatedOnlyOnRequest(t *testing.T) {
	for _, c := range []struct {
		fast   byte
		verify int
		repeat bool
	}{{2, 1, false}, {2, 1, true}, {2, 2, true}, {19, 1, true}} {
		synctest.Test(t, func(t *testing.T) {
			n, job := newNetwork(), execJob(c.verify)
			fast := n.startAll(t, c.fast, withProgram(length))[0]
			slow := n.start(t, 99, withProgram(taking(50*time.Second)))
			job.RepeatSlow = c.repeat
			id := submit(t, fast, job)
			settle(40 * time.Second)
			if p := progressOf(t, fast, id); c.repeat {
				require.Equal(t, nonce.Done, p.State, c)
			} else {
				require.Equal(t, []nonce.ID{slow.cfg.Self}, p.WaitsFor)
			}
			requireLengths(t, await(t, fast, id), 20)
		})
	}
}

func TestRepeatsVector(t *testing.T) {
	const vector = `{"cells":"7","repeats":"7"}`
	lease, err := board.DecodeLease([]byte(vector))
	require.NoError(t, err)
	require.True(t, lease.Repeats.Contains(7))
	require.Equal(t, vector, string(board.EncodeLease(lease)))
}

func TestLongCellKeepsItsFirstRunAndGetsTwoRepeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var runs runCounter
		job := execJob(1)
		job.RepeatSlow = true
		a := newNetwork().startAll(t, 6, withProgram(runs.wrap(except(50, taking(50*time.Second)))))[0]
		id := submit(t, a, job)
		settle(40 * time.Second)
		require.Len(t, progressOf(t, a, id).WaitsFor, 3)
		requireLengths(t, await(t, a, id), 20)
		require.Equal(t, 3, runs.of(50))
	})
}
