package worker

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// wipe stops p, removes its keys and returns them as writes, sorted by key.
func (n *network) wipe(p *peer) (backup []Write) {
	p.kill()
	for _, key := range n.keys(p.cfg.Self) {
		value, _ := n.get(p.cfg.Self, key)
		backup = append(backup, Write{Key: key, Value: []byte(value)})
	}
	n.breakStreams(func() { maps.DeleteFunc(n.entries, func(e entry, _ []byte) bool { return e.owner == p.cfg.Self }) })
	return backup
}

func TestAFinishedJobStaysFinishedWhenItsKeysArriveAfterTheStart(t *testing.T) {
	for name, definitionFirst := range map[string]bool{"definition first": true, "definition last": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork()
				p := n.start(t, 1)
				id := submit(t, p, sleepJob(nonce.All, 3, 99))
				ended := await(t, p, id)
				settle(time.Second)
				backup := n.wipe(p)
				if !definitionFirst {
					slices.Reverse(backup)
				}

				again := n.start(t, 1, func(c *Config) { c.Enabled = !definitionFirst })
				settle(2 * orphanAfter)
				for _, w := range backup {
					require.NoError(t, again.node.Put(t.Context(), w))
					settle(time.Second)
				}
				got := await(t, again, id)
				require.Equal(t, nonce.Done, got.State)
				require.Equal(t, ended.Found, got.Found)
				require.Zero(t, again.Counters().Tried)

				require.NoError(t, again.node.Put(t.Context(), Write{Key: definitionKey(id), Delete: true}))
				settle(time.Minute)
				require.Empty(t, n.keys(p.cfg.Self), "recovered keys go with their job")
			})
		})
	}
}

func TestAnUnfinishedJobContinuesFromKeysThatArriveAfterTheStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		p := n.start(t, 1)
		id := submit(t, p, sleepJob(nonce.All, 3, 99))
		settle(60*time.Second + 500*time.Millisecond)
		backup := n.wipe(p)
		slices.Reverse(backup)

		again := n.start(t, 1)
		settle(time.Second)
		require.NoError(t, again.node.Put(t.Context(), backup...))
		settle(time.Second)
		require.Len(t, await(t, again, id).Found, 2)
		require.Less(t, again.Counters().Tried, uint64(4500), "60 of 100 cells were done")
	})
}

// A merge decides each key by itself, so it can combine the results of one branch with the done cells of the other.
func TestARevertedWorkerLosesNoResult(t *testing.T) {
	for name, recovered := range map[string][]board.Part{
		"all keys are recovered":            {board.PartLease, board.PartFound, board.PartDone},
		"only the results are recovered":    {board.PartFound},
		"only the done cells are recovered": {board.PartDone},
	} {
		for _, beforeMerge := range []time.Duration{0, 10 * time.Second} {
			t.Run(fmt.Sprint(name, "/", beforeMerge), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					n := newNetwork()
					submitter, p := n.start(t, 2, func(c *Config) { c.Enabled = false }), n.start(t, 1)
					id := submit(t, submitter, sleepJob(nonce.All, 3, 20, 50, 99))
					settle(2*time.Second + 500*time.Millisecond)
					saved := n.wipe(p)
					runFromSnapshot := func(d time.Duration) {
						require.NoError(t, (&node{network: n, self: p.cfg.Self}).Put(t.Context(), saved...))
						p = n.start(t, 1)
						settle(d)
					}
					runFromSnapshot(time.Minute)
					lost := slices.DeleteFunc(n.wipe(p), func(w Write) bool {
						k, err := board.ParseKey(w.Key)
						return err != nil || !slices.Contains(recovered, k.Part)
					})

					runFromSnapshot(beforeMerge)
					require.NoError(t, p.node.Put(t.Context(), lost...))
					got := await(t, submitter, id)
					require.Equal(t, nonce.Done, got.State)
					require.Len(t, got.Found, 4)
				})
			})
		}
	}
}
