package worker

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
)

func keeping(c *Config) { c.Keep = true }

// retire drops p, and waits for its keepers.
func (n *network) retire(p *peer) {
	n.drop(p)
	settle(5 * time.Second)
}

// drop stops p and removes its keys, as a retirement does.
func (n *network) drop(p *peer) { n.remove(p, false) }

func (n *network) remove(p *peer, revoked bool) {
	p.kill()
	n.setLive(p.cfg.Self, false)
	for _, key := range n.keys(p.cfg.Self) {
		n.mu.Lock()
		delete(n.entries, entry{p.cfg.Self, key})
		for w := range n.watchers {
			w.send(Change{Owner: p.cfg.Self, Key: key, Deleted: true, Retired: true, Revoked: revoked})
		}
		n.mu.Unlock()
		synctest.Wait()
	}
}

func requireSameOutcome(t *testing.T, want nonce.Progress, p *peer) {
	t.Helper()
	got := progressOf(t, p, want.ID)
	require.Equal(t, []any{want.State, want.Done, want.Failed, want.Submitter, want.Exec.Error, want.Exec.ErrorBy, want.Found},
		[]any{got.State, got.Done, got.Failed, got.Submitter, got.Exec.Error, got.Exec.ErrorBy, got.Found})
}

func TestFinishedJobOutlivesAllItsNodes(t *testing.T) {
	large := func(_ context.Context, r nonce.Range) (string, error) {
		time.Sleep(time.Second)
		return fmt.Sprintf(`{"nonce":%d,"value":"%s"}`, r.Start, strings.Repeat("x", 4000)), nil
	}
	for name, c := range map[string]struct {
		program       cellFunc
		submitterAway bool
		state         nonce.State
	}{
		"failed":                       {except(50, prints("broken")), false, nonce.Failed},
		"failed without the submitter": {except(50, prints("broken")), true, nonce.Failed},
		"done":                         {length, false, nonce.Done},
		"too large for an end record":  {large, false, nonce.Done},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork()
				nodes := append(n.startAll(t, 2, keeping, withProgram(c.program)), n.start(t, 3, keeping, withProgram(nil)))
				id := submit(t, nodes[2], execJob(1))
				if settle(time.Second); c.submitterAway {
					nodes[2].kill()
				}
				settle(time.Minute)
				want := await(t, nodes[0], id)
				require.Equal(t, c.state, want.State)

				forbidden := withProgram(func(_ context.Context, r nonce.Range) (string, error) {
					t.Errorf("cell %v ran again", r)
					return "", nil
				})
				for next := byte(4); next <= 9; next++ { // replaces the workers, the submitter, and then their replacements
					fresh := n.start(t, next, keeping, forbidden)
					requireSameOutcome(t, want, fresh)
					n.retire(nodes[0])
					fresh.kill()
					nodes = append(nodes[1:], n.start(t, next, keeping, forbidden))
					requireSameOutcome(t, want, nodes[2])
				}

				keepers := slices.DeleteFunc(slices.Clone(nodes), func(p *peer) bool { return len(n.keys(p.cfg.Self)) == 0 })
				require.Len(t, keepers, 1)
				other := n.start(t, 10, keeping, forbidden)
				require.Equal(t, keepers[0].cfg.Self, progressOf(t, other, id).Keeper)
				require.ErrorIs(t, other.Remove(t.Context(), id), ErrNotSubmitter)
				require.NoError(t, keepers[0].Remove(t.Context(), id))
				settle(time.Minute)
				require.Empty(t, n.keys(keepers[0].cfg.Self))
				require.ErrorIs(t, other.Remove(t.Context(), id), ErrNotFound)
			})
		})
	}
}

func TestSubmitterRecordsFailureUntilJobIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		worker, submitter := n.start(t, 1, withProgram(except(50, prints("broken")))), n.start(t, 2, withProgram(nil))
		want := await(t, submitter, submit(t, submitter, execJob(1)))
		settle(2 * failureGrace)
		n.wipe(worker)
		backup := n.wipe(submitter)
		submitter = n.start(t, 2, withProgram(nil))
		settle(time.Second)
		require.NoError(t, submitter.node.Put(t.Context(), backup...))
		worker = n.start(t, 1, withProgram(length))
		settle(time.Minute)
		requireSameOutcome(t, want, worker)
		require.Zero(t, worker.Counters().Cells)

		require.NoError(t, submitter.Remove(t.Context(), want.ID))
		settle(time.Minute)
		require.Empty(t, n.keys(submitter.cfg.Self))
	})
}

func TestRetiredSubmitterLeavesItsRunningJobsCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		worker, submitter := n.start(t, 1, honest, keeping), n.start(t, 2, honest, disabled)
		want := await(t, submitter, submit(t, submitter, hashJob(4)))
		running := submit(t, submitter, hashJob(100))
		settle(time.Second)
		n.retire(submitter)
		canceled, late := progressOf(t, worker, running), n.start(t, 3, honest)
		require.Equal(t, nonce.Canceled, canceled.State)
		requireSameOutcome(t, want, late)
		requireSameOutcome(t, canceled, late)
		requireSearchedOrLeft(t, late, running)
	})
}

func TestFinishedJobReadsTheSameWhileItsSubmitterIsRetired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		worker, submitter := n.start(t, 1, withProgram(except(50, prints("broken")))), n.start(t, 2, withProgram(nil))
		keeper := n.start(t, 3, keeping, withProgram(nil))
		want := await(t, worker, submit(t, submitter, execJob(1)))
		settle(time.Second)
		n.drop(submitter)
		for range 200 {
			settle(30 * time.Millisecond)
			requireSameOutcome(t, want, worker)
			requireSameOutcome(t, want, keeper)
			require.NotEmpty(t, n.keys(worker.cfg.Self), "a node that has not seen the retirement needs these records")
		}
		require.Equal(t, keeper.cfg.Self, progressOf(t, worker, want.ID).Keeper)
		settle(thinAfter)
		require.Empty(t, n.keys(worker.cfg.Self))
	})
}

// A node that was cut off for long has forgotten the submitter, and has published a record of its own.
func TestSubmitterKeepsItsRecordBesideAnotherNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		submitter := n.start(t, 1, withProgram(except(50, prints("broken"))))
		other := n.start(t, 2, keeping, withProgram(nil))
		id := await(t, submitter, submit(t, submitter, execJob(1))).ID
		settle(2 * failureGrace)
		other.calls <- call{fn: func(l *loop) { l.draftPages(id, l.board.Outcome(id, true, nil, time.Now()), 0, time.Now()) }}
		settle(2 * supersededFor)
		require.Contains(t, n.keys(other.cfg.Self), outcomeKey(id, 0).String())
		require.Contains(t, n.keys(submitter.cfg.Self), outcomeKey(id, 0).String())
	})
}

func TestRestoreSkipsJobsOfAnOutdatedSubmitter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		submitter := n.start(t, 1, withProgram(length))
		await(t, submitter, submit(t, submitter, execJob(1)))
		settle(time.Second)
		backup, restorer := n.wipe(submitter), n.start(t, 2, withProgram(nil))
		for outdated, want := range map[bool]Restored{true: {Removed: 1}, false: {Kept: 1}} {
			var saved []Change
			for _, w := range backup {
				saved = append(saved, Change{Owner: submitter.cfg.Self, Key: w.Key, Value: w.Value, Outdated: outdated})
			}
			got, err := restorer.Restore(t.Context(), saved, true)
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
	})
}
