package consensus

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"iter"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/consensus/internal/group"
	"github.com/p2pnode/p2pnode/node/consensus/internal/grouptest"
	"github.com/p2pnode/p2pnode/node/internal/fsm"
)

var leaderKills = flag.Int("leader-kills", 10, "leaders to kill in TestLeaseSurvivesLeaderKills")

type (
	testCluster struct {
		*grouptest.Cluster[*Client]
		t *testing.T
	}
	testNode = grouptest.Node[*Client]
)

// inCluster runs test in virtual time, on nodes of which the first three are the voters of a group that has a leader.
func inCluster(t *testing.T, nodes int, test func(*testing.T, testCluster)) {
	inClusterRetaining(t, nodes, 0, test)
}

// inClusterRetaining is inCluster with a limit on the Raft entries that the voters retain; 0 is the default.
func inClusterRetaining(t *testing.T, nodes int, entries int, test func(*testing.T, testCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := testCluster{t: t, Cluster: grouptest.New(t, nodes, 3, func(n *testNode, cfg group.Config) *Client {
			cfg.RetainEntries = entries
			client, err := newClient(n.Replica(), cfg)
			require.NoError(t, err)
			return client
		})}
		c.leader()
		test(t, c)
	})
}

// leader waits until a running node leads and can reach a majority.
func (c testCluster) leader() (leader *testNode) {
	c.t.Helper()
	grouptest.Within(c.t, time.Minute, "a leader", func() bool {
		for _, leader = range c.Nodes {
			if view, _ := leader.App().group.View(); leader.Up() && view.Leader == leader.ID {
				_, err := leader.App().Head(c.t.Context())
				return err == nil
			}
		}
		return false
	})
	return leader
}

func (c testCluster) campaign(n *testNode, name string) *Lease {
	c.t.Helper()
	lease, err := n.App().Campaign(c.t.Context(), name, []byte(n.Name), 0)
	require.NoError(c.t, err)
	c.t.Cleanup(func() { _ = lease.Release(c.t.Context()) })
	return lease
}

// queue starts a campaign, and returns once it is in the lock's queue.
func (c testCluster) queue(n *testNode, name string) <-chan *Lease {
	granted, queued := make(chan *Lease, 1), make(chan struct{})
	waiting := sync.OnceFunc(func() { close(queued) })
	go func() {
		defer close(granted)
		lease, err := Campaign(c.t.Context(), n.App(), name, CampaignOptions{Waiting: func(Holder, error) { waiting() }})
		if err == nil {
			context.AfterFunc(c.t.Context(), func() { _ = lease.Release(c.t.Context()) })
			granted <- lease
		}
	}()
	<-queued
	return granted
}

// pull returns a function that takes the next value of a sequence. It fails if that takes longer than five minutes in all.
func pull[T any](t *testing.T, seq func(context.Context) iter.Seq2[T, error]) func() T {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	next, stop := iter.Pull2(seq(ctx))
	t.Cleanup(func() { cancel(); stop() })
	return func() T {
		t.Helper()
		v, err, _ := next()
		require.NoError(t, err)
		return v
	}
}

func follow(t *testing.T, n *testNode, after Cursor) func() Delivery {
	return pull(t, func(ctx context.Context) iter.Seq2[Delivery, error] { return n.App().Read(ctx, after) })
}

func TestLockIsHandedOverInOrderWithoutPolling(t *testing.T) {
	inCluster(t, 4, func(t *testing.T, c testCluster) {
		observe := pull(t, func(ctx context.Context) iter.Seq2[Holder, error] { return c.Nodes[3].App().Observe(ctx, "job") })
		require.Equal(t, Holder{Name: "job"}, observe())
		first := c.campaign(c.Nodes[0], "job")
		seen := observe()
		require.Equal(t, Holder{Name: "job", Peer: c.Nodes[0].ID, Value: []byte("n1"), Token: first.Token(), Since: seen.Since, TTL: 10 * time.Second}, seen)
		_, err := Campaign(t.Context(), c.Nodes[1].App(), "job", CampaignOptions{Try: true})
		require.ErrorIs(t, err, ErrLockHeld)

		second, third := c.queue(c.Nodes[3], "job"), c.queue(c.Nodes[1], "job")
		time.Sleep(25 * time.Second)
		require.NoError(t, first.Err())
		released := time.Now()
		require.NoError(t, first.Release(t.Context()))
		lease := <-second
		require.Less(t, time.Since(released), 10*grouptest.Latency, "the request, its commit and the reply take four hops")
		require.ErrorIs(t, first.Err(), ErrReleased)
		require.Greater(t, lease.Token(), first.Token())
		require.Equal(t, lease.Token(), observe().Token)
		require.Empty(t, third)

		require.NoError(t, c.Nodes[2].App().Break(t.Context(), "job", lease.Token()))
		require.True(t, observe().Broken)
		<-lease.Done()
		require.ErrorIs(t, lease.Err(), ErrLeaseLost)
		last := <-third
		require.True(t, time.Now().After(lease.Deadline()), "a broken lock passes on only when its TTL has ended")
		require.NoError(t, last.Release(t.Context()))
		for observe().Token != 0 {
		}
	})
}

func TestLockOfACutOffHolderPassesOnAfterItsTTL(t *testing.T) {
	inCluster(t, 4, func(t *testing.T, c testCluster) {
		lease := c.campaign(c.Nodes[3], "job")
		waiter := c.queue(c.Nodes[0], "job")
		c.Partition(c.Nodes[3])
		cut := time.Now()
		<-lease.Done()
		require.ErrorIs(t, lease.Err(), ErrLeaseLost)
		require.Equal(t, 2*time.Second, time.Until(lease.Deadline()), "the time to stop the work")
		require.NotNil(t, <-waiter)
		require.True(t, time.Now().After(lease.Deadline()))
		require.Less(t, time.Since(cut), 10*time.Second+500*time.Millisecond)
	})
}

// A leader that is cut off together with the holder must not confirm renewals or answer consistent reads.
func TestDeposedLeaderConfirmsNothing(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c testCluster) {
		leader := c.leader()
		session, err := leader.App().OpenSession(t.Context(), 0)
		require.NoError(t, err)
		c.Partition(leader)
		var calls sync.WaitGroup
		var renewErr, readErr error
		calls.Go(func() { _, renewErr = leader.App().RenewSession(t.Context(), session.ID) })
		calls.Go(func() { _, readErr = leader.App().Locks(t.Context(), LocksOptions{Consistent: true}) })
		calls.Wait()
		require.ErrorIs(t, renewErr, ErrNoQuorum)
		require.ErrorIs(t, readErr, ErrNoQuorum)
	})
}

func TestWithoutAMajorityRequestsFailAndWaitersStay(t *testing.T) {
	inCluster(t, 4, func(t *testing.T, c testCluster) {
		client := c.Nodes[3].App()
		lease := c.campaign(c.Nodes[3], "job")
		waiter := c.queue(c.Nodes[3], "job")
		_, err := client.Append(t.Context(), "e", []byte("before"), AppendOptions{})
		require.NoError(t, err)
		time.Sleep(time.Second)
		c.Nodes[1].Kill()
		c.Nodes[2].Kill()

		_, err = client.Append(t.Context(), "e", nil, AppendOptions{})
		require.ErrorIs(t, err, ErrNoQuorum)
		require.ErrorContains(t, err, "n2")
		_, err = client.Campaign(t.Context(), "other", nil, 0)
		require.ErrorIs(t, err, ErrNoQuorum)
		require.Equal(t, "before", string(follow(t, c.Nodes[3], Cursor{})().Record.Payload), "reading needs no majority")
		<-lease.Done()

		c.Nodes[1].Start()
		require.Greater(t, (<-waiter).Token(), lease.Token())
	})
}

func TestRecoveryResetsReadersAndDelaysGrants(t *testing.T) {
	inCluster(t, 4, func(t *testing.T, c testCluster) {
		survivor, client := c.Nodes[0], c.Nodes[3]
		lease := c.campaign(client, "job")
		before, err := client.App().Append(t.Context(), "e", []byte("before"), AppendOptions{})
		require.NoError(t, err)
		next := follow(t, client, before.Cursor)
		time.Sleep(time.Second)
		c.Nodes[1].Kill()
		c.Nodes[2].Kill()
		<-lease.Done()
		time.Sleep(30 * time.Second)
		require.NoError(t, survivor.App().Recover(t.Context()))
		recovered := time.Now()

		require.True(t, next().Reset)
		require.Equal(t, "before", string(next().Record.Payload))
		require.Greater(t, c.campaign(survivor, "job").Token(), lease.Token())
		require.GreaterOrEqual(t, time.Since(recovered), fsm.MaxTTL-time.Second)
	})
}

// The holder is not a voter, and each leader is killed without a word, at a different point between two renewals.
func TestLeaseSurvivesLeaderKills(t *testing.T) {
	kills := *leaderKills
	if testing.Short() {
		kills = 2
	}
	inCluster(t, 4, func(t *testing.T, c testCluster) {
		lease := c.campaign(c.Nodes[3], "job")
		least := time.Hour
		for i := range kills {
			leader := c.leader()
			leader.Kill()
			for range 400 + i*37%100 {
				time.Sleep(10 * time.Millisecond)
				least = min(least, time.Until(lease.Deadline()))
			}
			require.NoError(t, lease.Err(), "after %d kills", i+1)
			leader.Start()
			time.Sleep(time.Second)
		}
		t.Logf("%d leaders killed; the deadline of the lease was never nearer than %s, and the holder stops 2s before it", kills, least)
	})
}

func TestReadersGetRecordsByGossipAndFetchTheRest(t *testing.T) {
	inCluster(t, 4, func(t *testing.T, c testCluster) {
		reader := c.Nodes[3]
		time.Sleep(5 * time.Second) // for the gossipsub mesh
		next := follow(t, reader, Cursor{})
		for i := range uint64(20) {
			a, err := c.Nodes[i%4].App().Append(t.Context(), "e", fmt.Append(nil, i), AppendOptions{})
			require.NoError(t, err)
			d := next()
			require.Equal(t, Delivery{Cursor: a.Cursor, Record: &Record{i + 1, c.Nodes[i%4].ID, d.Record.Time, "e", fmt.Append(nil, i)}}, d)
		}
		require.Zero(t, reader.App().Usage().Fetches)

		const burst = 40 // more than the published window and than one batch
		errs := make([]error, burst)
		var writers sync.WaitGroup
		for i := range errs {
			writers.Go(func() {
				_, errs[i] = c.Nodes[1].App().Append(t.Context(), "e", make([]byte, fsm.MaxPayload), AppendOptions{})
			})
		}
		writers.Wait()
		require.NoError(t, errors.Join(errs...))
		for i := range uint64(burst) {
			require.Equal(t, 21+i, next().Record.Seq)
		}
		require.NotZero(t, reader.App().Usage().Fetches)
		require.Less(t, c.Nodes[1].App().Usage().Batches, uint64(burst/2))
	})
}

// Every voter restarts from a snapshot, and the one that was down first installs the leader's.
func TestSnapshotsKeepLocksAndIDsAndDropOldRecords(t *testing.T) {
	inClusterRetaining(t, 4, 16, func(t *testing.T, c testCluster) {
		client := c.Nodes[3].App()
		lease, err := client.Campaign(t.Context(), "job", nil, time.Minute)
		require.NoError(t, err)
		defer lease.Release(t.Context())
		first, err := client.Append(t.Context(), "e", nil, AppendOptions{ID: "first"})
		require.NoError(t, err)
		c.Nodes[0].Kill()
		for range 100 {
			_, err := client.Append(t.Context(), "e", make([]byte, 4<<10), AppendOptions{})
			require.NoError(t, err)
		}
		c.Nodes[0].Start()
		grouptest.Within(t, time.Minute, "n1 to catch up", func() bool {
			return c.Nodes[0].App().Usage().Sessions == 1 && c.Nodes[0].App().service.voter.Load().last() == 101
		})
		for _, voter := range c.Nodes[:3] {
			voter.Kill()
			voter.Start()
			c.leader()
		}

		again, err := client.Append(t.Context(), "e", nil, AppendOptions{ID: "first"})
		require.NoError(t, err)
		require.Equal(t, Appended{first.Cursor, true}, again)
		last, err := client.Append(t.Context(), "e", nil, AppendOptions{Fence: Fence{"job", lease.Token()}})
		require.NoError(t, err)
		require.EqualValues(t, 102, last.Seq)

		next, gaps := follow(t, c.Nodes[0], first.Cursor), 0
		for at := first.Seq; at < last.Seq; {
			d := next()
			if d.Record == nil {
				require.Equal(t, Gap{at + 1, d.Cursor.Seq}, d.Gap)
				gaps++
			} else {
				require.Equal(t, at+1, d.Record.Seq)
			}
			at = d.Cursor.Seq
		}
		require.NotZero(t, gaps)
	})
}

func TestMalformedPublishedValuesAreCountedAndIgnored(t *testing.T) {
	inCluster(t, 4, func(t *testing.T, c testCluster) {
		view, _ := c.leader().App().group.View()
		invented := fsm.LogValue{Group: view.Group, Records: []fsm.Record{{Name: "invented"}}}
		write := func(n *testNode, key string, value []byte) {
			_, err := n.App().group.Topic().Write(t.Context(), gossipstate.Mutation{Key: key, Value: value})
			require.NoError(t, err)
		}
		write(c.Nodes[3], fsm.LogKey+"/0", invented.Encode()) // not a voter
		write(c.Nodes[0], fsm.LocksPrefix+"16", (&fsm.Bucket{Group: view.Group}).Encode())
		write(c.Nodes[0], fsm.LogKey+"/100", []byte("x"))
		grouptest.Within(t, time.Minute, "two malformed values", func() bool { return c.Nodes[3].App().Usage().Malformed == 2 })
		require.Zero(t, c.Nodes[3].App().Usage().Last.Seq)

		reply, err := c.Nodes[3].App().service.call(t.Context(), fsm.Request{Op: fsm.Resume})
		require.NoError(t, err)
		require.Equal(t, fsm.Invalid, reply.Status, "only the leader itself may propose it")

		client := c.Nodes[3].App()
		c.Nodes[3].Kill()
		_, err = client.Append(t.Context(), "e", nil, AppendOptions{})
		require.ErrorIs(t, err, replica.ErrStopped)
	})
}
