package group_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/consensus/internal/group"
	"github.com/p2pnode/p2pnode/node/consensus/internal/grouptest"
)

// shortLog makes the log so short that a new store needs a snapshot from before its own seat.
func shortLog(_ *node, cfg *group.Config) { cfg.RetainEntries = 8 }

// fill appends count items to the group and to items.
func (c *cluster) fill(n *node, items []string, count int) []string {
	for range count {
		items = append(items, fmt.Sprint("item ", len(items)))
		c.add(n, items[len(items)-1])
	}
	return items
}

func TestEveryVoterCanLoseItsDiskInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, 3, 3, shortLog)
		var items []string
		for i, n := range c.Nodes {
			items = c.fill(n, items, 12)
			require.LessOrEqual(t, n.App().Status().Entries, uint64(9))
			n.Wipe()
			items = c.fill(c.Nodes[(i+1)%3], items, 1)
			n.Start()
			c.expect(items, n)
			c.settle(3)
		}
		c.expect(items, c.Nodes...)
		require.Equal(t, 1, c.committedGroups())
	})
}

func TestAVoterRestoredFromABackupRejoinsWithANewStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, 3, 3)
		leader := c.leader()
		n := c.others(3, leader)[0]
		path := filepath.Join(n.Dir, group.StoreFile)
		n.Stop()
		backup, err := os.ReadFile(path)
		require.NoError(t, err)
		n.Start()
		items := c.fill(leader, nil, 3)
		c.expect(items, n)
		n.Stop()
		require.NoError(t, os.WriteFile(path, backup, 0o600))
		before := leader.App().Status().Index
		n.Start()
		grouptest.Within(t, time.Minute, "a learner is added, the old store removed, and the learner promoted", func() bool {
			return leader.App().Status().Index == before+3
		})
		c.settle(3)
		c.expect(items, n)
	})
}

func TestAllVotersCanBeReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, 4, 3, shortLog)
		old, client := slices.Clone(c.Nodes[:3]), c.Nodes[3]
		items := c.fill(client, nil, 12)
		client.Stop()
		for _, n := range old {
			added := c.Add()
			require.NoError(t, n.App().AddVoter(t.Context(), added.ID))
			require.NoError(t, n.App().AddVoter(t.Context(), added.ID), "adding a voter again does nothing")
			c.settle(4)
			require.NoError(t, n.App().RemoveVoter(t.Context(), n.ID))
			c.settle(3)
			require.Equal(t, group.RoleClient, n.App().Status().Role)
			items = c.fill(n, items, 2)
		}
		// A node that knows only the founders finds the present voters through them.
		client.Wipe()
		client.Start()
		items = c.fill(client, items, 1)
		require.True(t, client.App().Status().ListDiffers)
		for _, n := range old {
			n.Stop()
		}
		client.Stop()
		client.Start()
		items = c.fill(client, items, 1)
		c.expect(items, c.Nodes[4:]...)

		old[0].Start()
		require.NoError(t, c.Nodes[4].App().AddVoter(t.Context(), old[0].ID))
		c.expect(items, old[0])
		require.Equal(t, 1, c.committedGroups())
	})
}

func TestUnsafeAndImpossibleChangesAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, 4, 3)
		leader, client := c.leader(), c.Nodes[3]
		dead, alive := c.others(3, leader)[0], c.others(3, leader)[1]
		refused := func(err error, text string) {
			t.Helper()
			require.ErrorIs(t, err, group.ErrRefused)
			require.ErrorContains(t, err, text)
		}
		refused(alive.App().AddVoter(t.Context(), client.ID), "n4 does not list itself")
		refused(alive.App().RemoveVoter(t.Context(), client.ID), "n4 is not a voter")
		refused(client.App().RemoveVoter(t.Context(), dead.ID), "this node is not a voter")
		refused(alive.App().Recover(t.Context()), "the group has a majority")
		refused(client.App().Recover(t.Context()), "no log")
		client.Kill()
		dead.Kill()
		time.Sleep(10 * time.Second)
		refused(alive.App().AddVoter(t.Context(), client.ID), "cannot reach n4")
		refused(leader.App().RemoveVoter(t.Context(), alive.ID), "no majority; unreachable: "+dead.Name)
		require.NoError(t, alive.App().RemoveVoter(t.Context(), dead.ID))
		require.NoError(t, alive.App().RemoveVoter(t.Context(), leader.ID))
		require.Equal(t, alive, c.settle(1))
		refused(alive.App().RemoveVoter(t.Context(), alive.ID), "the only voter")

		dead.Start()
		c.settle(1)
		grouptest.Within(t, time.Minute, "a voter that was removed while it was down stops", func() bool { return dead.App().Status().Index == 0 })
	})
}

func TestRecoveryContinuesTheLogInASuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, 4, 3, shortLog)
		survivor, late, lost, client := c.Nodes[0], c.Nodes[1], c.Nodes[2], c.Nodes[3]
		items := c.fill(client, nil, 12)
		lost.Wipe() // leaves membership changes in the log
		lost.Start()
		c.expect(items, survivor, lost)
		c.settle(3)
		old := client.App().Status().Group
		survivor.Stop()
		unknown := c.add(client, "the survivor misses this")
		late.Kill()
		lost.Wipe()
		survivor.Start()
		time.Sleep(5 * time.Second)

		require.NoError(t, survivor.App().Recover(t.Context()))
		require.Greater(t, c.add(client, "after"), unknown)
		items = append(items, "recovered", "after")
		c.settle(1)
		require.Equal(t, old, client.App().Status().Predecessor)

		late.Start()
		grouptest.Within(t, time.Minute, "the old voter stops", func() bool { return late.App().Status().Predecessor == old })
		require.Zero(t, late.App().Status().Index)
		lost.Start()
		for _, n := range []*node{late, lost} {
			require.NoError(t, survivor.App().AddVoter(t.Context(), n.ID))
		}
		c.settle(3)
		survivor.Kill()
		before := c.add(client, "before the marker is compacted")
		items = c.fill(client, append(items, "before the marker is compacted"), 12)
		survivor.Start()
		c.expect(items, survivor, late, lost)
		require.Greater(t, survivor.App().Status().Index, before)
	})
}

func TestAFailedWriteOrADamagedFileStopsOnlyTheVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Pointer[node]
		c := start(t, 3, 3, func(n *node, cfg *group.Config) {
			cfg.AroundWrite = func() error {
				if full.Load() == n {
					return syscall.ENOSPC
				}
				return nil
			}
		})
		n := c.leader()
		full.Store(n)
		items := c.fill(n, nil, 1)
		require.Equal(t, group.RoleFailed, n.App().Status().Role)
		require.ErrorIs(t, n.App().Status().Failure, syscall.ENOSPC)
		grouptest.Within(t, time.Minute, "the others see it", func() bool { return problems(c.others(3, n)[0])[n.Name] == "has stopped voting: see its health" })

		full.Store(nil)
		n.Stop()
		require.NoError(t, os.WriteFile(filepath.Join(n.Dir, group.StoreFile), make([]byte, 1<<16), 0o600))
		n.Start()
		items = c.fill(n, items, 1)
		require.ErrorContains(t, n.App().Status().Failure, "opening consensus.db")
		require.NoError(t, n.App().Reset(t.Context()))
		c.expect(items, n)
		c.settle(3)
	})
}

// TestAcknowledgedItemsSurviveACrashAtAnyWrite stops all voters at once, just before or after a write, and a step later in each round.
// The rounds pass through founding, elections, appends and compactions, and then through the rejoining of a wiped voter.
func TestAcknowledgedItemsSurviveACrashAtAnyWrite(t *testing.T) {
	rounds := int64(12)
	if testing.Short() {
		rounds = 2
	}
	synctest.Test(t, func(t *testing.T) {
		var budget atomic.Int64
		c := prepare(t, 3, 3, shortLog, func(_ *node, cfg *group.Config) {
			cfg.AroundWrite = func() error {
				if budget.Add(-1) < 0 {
					return errors.New("power cut")
				}
				return nil
			}
		})
		var acknowledged []string
		run := func(writes int64, until func() bool) {
			for _, n := range c.Nodes {
				n.Kill()
			}
			budget.Store(writes)
			for _, n := range c.Nodes {
				n.Start()
			}
			grouptest.Within(t, 2*time.Minute, "the round ends", func() bool {
				item := time.Now().String()
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if _, err := c.Nodes[0].App().Call(ctx, []byte(item)); err == nil {
					acknowledged = append(acknowledged, item)
				}
				return budget.Load() < 0 || until()
			})
		}
		for phase := range 2 {
			for round := range rounds {
				run(round+int64(phase)*(rounds+3*round), func() bool { return false })
			}
			want := len(acknowledged) + 12
			run(1<<40, func() bool { return len(acknowledged) >= want })
			items := c.settle(3).App().items()
			c.expect(items, c.Nodes...)
			require.Equal(t, acknowledged, slices.DeleteFunc(items, func(item string) bool { return !slices.Contains(acknowledged, item) }))
			c.Nodes[2].Wipe()
		}
		require.Equal(t, 1, c.committedGroups())
	})
}
