package worker

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
)

// searchKinds are the configurations of a search with and without shares.
var searchKinds = map[string]func(*Config){"with shares": honest, "without shares": released}

// workFor lets a new worker search for a while, and then stops it in good order.
func (n *network) workFor(t *testing.T, d time.Duration, id byte, kind func(*Config)) *peer {
	p := n.start(t, id, kind)
	settle(d)
	require.NoError(t, p.Release(t.Context()))
	settle(time.Second)
	return p
}

func requireSameProgress(t *testing.T, want nonce.Progress, p *peer) {
	t.Helper()
	requireSameOutcome(t, want, p)
	require.Zero(t, progressOf(t, p, want.ID).Duplicates)
}

// outcomeBytes returns the size of the outcome records that the peers have published.
func (n *network) outcomeBytes(peers ...*peer) (bytes int) {
	for _, p := range peers {
		for _, key := range n.keys(p.cfg.Self) {
			if value, _ := n.get(p.cfg.Self, key); strings.Contains(key, "/outcome/") {
				bytes += len(value)
			}
		}
	}
	return bytes
}

func TestSearchEndsOnChangingWorkers(t *testing.T) {
	for name, kind := range searchKinds {
		for _, cells := range []uint64{200, 400} { // the results of the second do not fit into an end record
			t.Run(fmt.Sprint(name, cells), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					n := newNetwork()
					submitter, keeper := n.start(t, 1, kind, disabled), n.start(t, 2, kind, disabled, keeping)
					id := submit(t, submitter, hashJob(cells))
					var scanned uint64
					for next := byte(3); progressOf(t, submitter, id).State == nonce.Running; next++ {
						require.Less(t, next, byte(40))
						worker := n.workFor(t, 30*time.Second, next, kind)
						want := progressOf(t, submitter, id)
						scanned += worker.Counters().Cells
						n.retire(worker)
						submitter.kill()
						submitter = n.start(t, 1, kind, disabled)
						requireSameProgress(t, want, submitter)
						requireSameProgress(t, want, keeper)
						require.Less(t, n.outcomeBytes(submitter, keeper), 300+resultBytes*len(want.Found), "only results take room")
					}
					require.Equal(t, cells, scanned)
					requireAllResults(t, progressOf(t, n.start(t, 99, kind), id))

					require.NoError(t, submitter.Remove(t.Context(), id))
					settle(2 * time.Minute)
					require.Empty(t, n.keys(submitter.cfg.Self))
					require.Empty(t, n.keys(keeper.cfg.Self))
				})
			})
		}
	}
}

func TestKeepersSaveASearchWhileItsSubmitterIsDown(t *testing.T) {
	for name, kind := range searchKinds {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork()
				submitter, keeper := n.start(t, 1, kind, disabled), n.start(t, 2, kind, disabled, keeping)
				id := submit(t, submitter, hashJob(100))
				n.retire(n.workFor(t, 20*time.Second, 10, kind))
				submitter.kill()

				for next := byte(11); next <= 14; next++ { // the last one ends the job
					worker := n.workFor(t, 25*time.Second, next, kind)
					want := progressOf(t, keeper, id)
					n.retire(worker)
					replaced := keeper
					keeper = n.start(t, next+10, kind, disabled, keeping)
					settle(time.Second)
					n.retire(replaced)
					requireSameProgress(t, want, keeper)
				}
				submitter = n.start(t, 1, kind, disabled)
				requireAllResults(t, progressOf(t, submitter, id))
				settle(2 * supersededFor)
				require.Zero(t, n.outcomeBytes(submitter, keeper), "the end record replaces them")
				requireAllResults(t, progressOf(t, n.start(t, 99, kind), id))
			})
		})
	}
}

func TestCellsOfARevokedWorkerAreSearchedAgain(t *testing.T) {
	for name, kind := range searchKinds {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork()
				submitter := n.start(t, 1, kind, disabled)
				n.start(t, 2, kind, disabled, keeping)
				id := submit(t, submitter, hashJob(100))
				revoked, retired := n.workFor(t, 20*time.Second, 3, kind), n.workFor(t, 30*time.Second, 4, kind)
				n.retire(retired)
				n.remove(revoked, true)
				settle(time.Minute)
				require.Equal(t, retired.Counters().Cells*hashCell, progressOf(t, submitter, id).Done)

				requireAllResults(t, await(t, n.start(t, 5, kind), id))
			})
		})
	}
}

func TestRunsOfARevokedWorkerAreRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		submitter := n.start(t, 1, withProgram(nil))
		id := submit(t, submitter, execJob(1))
		worker := n.workFor(t, 3*time.Second, 2, withProgram(length))
		before := progressOf(t, submitter, id)
		require.Equal(t, nonce.Running, before.State)
		require.NotZero(t, before.Done)
		n.remove(worker, true)
		settle(time.Minute)
		require.Zero(t, progressOf(t, submitter, id).Done)
	})
}
