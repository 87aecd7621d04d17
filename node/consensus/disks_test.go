package consensus

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/consensus/internal/group"
	"github.com/p2pnode/p2pnode/node/consensus/internal/grouptest"
)

// inStoppedCluster runs test in virtual time, on nodes that have not started.
func inStoppedCluster(t *testing.T, nodes, voters int, test func(*testing.T, testCluster)) {
	synctest.Test(t, func(t *testing.T) {
		test(t, testCluster{t: t, Cluster: grouptest.Prepare(t, nodes, voters, func(n *testNode, cfg group.Config) *Client {
			client, err := newClient(n.Replica(), cfg)
			require.NoError(t, err)
			return client
		})})
	})
}

// startInTurn starts each node and waits until it is ready, as a rolling update does.
func (c testCluster) startInTurn(nodes ...*testNode) {
	c.t.Helper()
	for _, n := range nodes {
		n.Start()
		c.awaitStatus(n, "is ready", func(s Status) bool { return s.Pending == "" })
	}
}

func (c testCluster) awaitStatus(n *testNode, what string, holds func(Status) bool) {
	c.t.Helper()
	grouptest.Within(c.t, time.Minute, n.Name+" "+what, func() bool { return holds(n.App().Status()) })
}

func isVoting(s Status) bool {
	return s.Pending == "" && s.State == StateReady && (s.Role == RoleFollower || s.Role == RoleLeader)
}

// appendAs appends a record, which must get the number seq.
func (c testCluster) appendAs(n *testNode, seq uint64) {
	c.t.Helper()
	appended, err := n.App().Append(c.t.Context(), "e", fmt.Append(nil, seq), AppendOptions{})
	require.NoError(c.t, err)
	require.Equal(c.t, seq, appended.Seq)
}

func TestRollingNewDisksKeepTheLog(t *testing.T) {
	inStoppedCluster(t, 3, 3, func(t *testing.T, c testCluster) {
		c.startInTurn(c.Nodes...) // a first founding
		c.appendAs(c.Nodes[0], 1)
		for _, n := range c.Nodes {
			n.Wipe()
			c.startInTurn(n)
			require.Equal(t, RoleFollower, n.App().Status().Role)
		}
		for _, n := range c.Nodes {
			n.Kill()
		}
		c.startInTurn(c.Nodes...) // the first has no majority
		c.appendAs(c.Nodes[0], 2)
	})
}

func TestFounderWithAStaleListRejoinsItsGroup(t *testing.T) {
	inStoppedCluster(t, 1, 1, func(t *testing.T, c testCluster) {
		first := c.Nodes[0]
		c.startInTurn(first)
		c.appendAs(first, 1)
		for range 2 {
			require.NoError(t, first.App().AddVoter(t.Context(), c.Add().ID))
		}
		id := first.App().Status().Group
		rejoins := func(seq uint64) {
			t.Helper()
			c.awaitStatus(first, "votes in its group", func(s Status) bool { return s.Group == id && isVoting(s) })
			c.appendAs(first, seq)
		}
		foundsAlone := func() {
			first.Wipe()
			c.Partition(first)
			first.Start()
			c.awaitStatus(first, "founds a group", isVoting)
		}

		first.Wipe()
		c.startInTurn(first)
		require.Equal(t, id, first.App().Status().Group)
		rejoins(2)

		require.NoError(t, first.App().Reset(t.Context()))
		require.Equal(t, id, first.App().Status().Group)
		rejoins(3)

		foundsAlone()
		c.Heal()
		rejoins(4)

		foundsAlone()
		c.appendAs(first, 1)
		c.Heal()
		c.awaitStatus(first, "stops the group that it has used", func(s Status) bool { return s.Failure != nil })
		require.ErrorContains(t, first.App().Status().Failure, "second group")
		require.NoError(t, first.App().Reset(t.Context()))
		rejoins(5)
	})
}

func TestNodesFindTheGroupWhenNoListedVoterRemains(t *testing.T) {
	inStoppedCluster(t, 3, 1, func(t *testing.T, c testCluster) {
		first, absent, fresh := c.Nodes[0], c.Nodes[1], c.Nodes[2]
		c.startInTurn(first, absent)
		c.appendAs(absent, 1)
		absent.Stop()
		require.NoError(t, first.App().AddVoter(t.Context(), c.Add().ID))
		require.NoError(t, first.App().RemoveVoter(t.Context(), first.ID))
		first.Wipe()
		first.Voters = nil
		first.Start()
		time.Sleep(3 * time.Second)
		_, err := first.App().group.Topic().Delete(t.Context(), group.Key, replica.WriteOptions{})
		require.NoError(t, err)

		c.startInTurn(absent, fresh)
		c.appendAs(absent, 2)
		c.appendAs(fresh, 3)

		first.Wipe()
		first.Voters = []peer.ID{first.ID}
		c.startInTurn(first)
		time.Sleep(5 * time.Second)
		c.appendAs(first, 4)
		require.Equal(t, RoleClient, first.App().Status().Role)
	})
}

func TestNewGroupWaitsForTheLeasesOfTheOldOne(t *testing.T) {
	inCluster(t, 4, func(t *testing.T, c testCluster) {
		voters, holder := c.Nodes[:3], c.Nodes[3]
		old, err := holder.App().Campaign(t.Context(), "job", nil, time.Minute)
		require.NoError(t, err)
		for _, n := range voters {
			n.Wipe()
		}
		for _, n := range voters {
			n.Start()
		}
		leader := c.leader()
		c.appendAs(leader, 1)
		require.NoError(t, old.Err(), "the log does not wait")
		require.Greater(t, c.campaign(leader, "job").Token(), old.Token())
		require.True(t, time.Now().After(old.Deadline()))
		require.ErrorIs(t, old.Release(t.Context()), ErrReplaced)
	})
}

func TestRestoredVoterDoesNotElectALeaderThatLacksRecords(t *testing.T) {
	inCluster(t, 4, func(t *testing.T, c testCluster) {
		leader, client := c.leader(), c.Nodes[3]
		followers := slices.DeleteFunc(slices.Clone(c.Nodes[:3]), func(n *testNode) bool { return n == leader })
		restored, lagging := followers[0], followers[1]
		c.appendAs(client, 1)
		time.Sleep(time.Second)
		restore := restored.Snapshot()
		lagging.Stop()
		c.appendAs(client, 2)
		time.Sleep(time.Second)
		leader.Kill()
		restore()
		restored.Start()
		lagging.Start()
		_, err := lagging.App().Head(t.Context())
		require.ErrorIs(t, err, ErrNoQuorum)
		require.Contains(t, restored.App().Status().Pending, "old disk")
		require.False(t, lagging.Replica().RolledBack())

		restored.Kill()
		restored.Start()
		_, err = lagging.App().Head(t.Context())
		require.ErrorIs(t, err, ErrNoQuorum, "after a restart")

		leader.Start()
		c.awaitStatus(restored, "votes again", isVoting)
		c.appendAs(client, 3)
	})
}

func TestRestoredOnlyVoterKeepsItsLogForRecovery(t *testing.T) {
	inStoppedCluster(t, 2, 1, func(t *testing.T, c testCluster) {
		voter, client := c.Nodes[0], c.Nodes[1]
		c.startInTurn(voter, client)
		c.appendAs(client, 1)
		restore := voter.Snapshot()
		c.appendAs(client, 2)
		time.Sleep(time.Second)
		restore()
		voter.Start()
		c.awaitStatus(voter, "stops voting", func(s Status) bool { return s.Role == RoleLearner && s.Index > 0 })
		require.NoError(t, voter.App().Recover(t.Context()))
		c.awaitStatus(client, "follows the successor", func(s Status) bool { return s.Predecessor != "" })
		c.appendAs(client, 2)
	})
}

// The voter is restored before it has published the lost entries, so only the client knows of them.
func TestClientRefusesALogThatGoesBack(t *testing.T) {
	inStoppedCluster(t, 2, 1, func(t *testing.T, c testCluster) {
		voter, client := c.Nodes[0], c.Nodes[1]
		c.startInTurn(voter, client)
		c.appendAs(client, 1)
		time.Sleep(2 * time.Second)
		c.appendAs(client, 2) // the publishers pause after this record
		time.Sleep(grouptest.Latency)
		restore := voter.Snapshot()
		c.appendAs(client, 3)
		restore()
		client.Stop()
		c.startInTurn(voter, client)

		_, err := client.App().Append(t.Context(), "e", nil, AppendOptions{})
		require.ErrorIs(t, err, ErrRolledBack)
		synctest.Wait()
		for _, err := range client.App().Read(t.Context(), Cursor{}) {
			require.ErrorIs(t, err, ErrRolledBack)
		}

		grouptest.Within(t, time.Minute, "the report permits a recovery", func() bool { return voter.App().Recover(t.Context()) == nil })
		c.awaitStatus(client, "follows the successor", func(s Status) bool { return s.State == StateReady })
		_, err = client.App().Append(t.Context(), "e", nil, AppendOptions{})
		require.NoError(t, err)

		mark := client.App().group.Watermark()
		mark.Index += 10 // as if the group had lost the grant of this token
		client.App().group.Advance(mark)
		_, err = client.App().Campaign(t.Context(), "job", nil, 0)
		require.ErrorIs(t, err, ErrRolledBack)
	})
}

func TestLostStateFileDoesNotStopAVoterWithAnIntactLog(t *testing.T) {
	inStoppedCluster(t, 2, 1, func(t *testing.T, c testCluster) {
		voter, client := c.Nodes[0], c.Nodes[1]
		c.startInTurn(voter, client)
		c.appendAs(client, 1)
		time.Sleep(time.Second)
		voter.Kill()
		require.NoError(t, os.Remove(filepath.Join(voter.Dir, "state.db")))
		voter.Start()
		time.Sleep(5 * time.Second)
		c.appendAs(client, 2)
	})
}
