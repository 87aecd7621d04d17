package replica

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/store"
)

// storedPair returns two connected nodes with stores, which are on main only.
func storedPair(t *testing.T) (c *cluster, a, b *node) {
	c = newCluster(t)
	a, b = c.start(withStore(openStore(t, t.TempDir()))), c.start(withStore(openStore(t, t.TempDir())))
	c.connect(a, b)
	c.settle()
	return c, a, b
}

// joinLogs joins the topic logs and writes keys there.
func (n *node) joinLogs(t *testing.T, keys ...string) *Topic {
	t.Helper()
	require.NoError(t, n.JoinTopic(t.Context(), "logs"))
	logs, err := n.Topic("logs")
	require.NoError(t, err)
	for _, key := range keys {
		_, err := logs.Set(t.Context(), key, []byte("v"), WriteOptions{})
		require.NoError(t, err)
	}
	return logs
}

func listedKeys(t *testing.T, topic *Topic, o ListOptions) (keys []string) {
	t.Helper()
	values, err := topic.List(t.Context(), o)
	require.NoError(t, err)
	for _, v := range values {
		keys = append(keys, v.Key)
	}
	return keys
}

// storedLogs returns the keys that n's store has on the topic logs.
func (n *node) storedLogs(t *testing.T) (keys []string) {
	t.Helper()
	require.NoError(t, n.cfg.Store.Load("logs", func(c store.Copy) error {
		for _, e := range c.Entries {
			keys = append(keys, e.Key)
		}
		return nil
	}))
	return keys
}

func TestJoinTopicFetchesStateAndRenewsBeatStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a, b := storedPair(t)
		a.joinLogs(t, "k")
		c.settle()
		require.Equal(t, []string{"k"}, listedKeys(t, b.joinLogs(t), ListOptions{}))
		time.Sleep(15 * time.Second)
		var named []string
		a.inLoop(t, func(l *loop) { named = l.links[b.host.ID()].beats.TheirTopics })
		require.Contains(t, named, "logs")
		require.Zero(t, a.count(CountTransition, "suspect")+b.count(CountTransition, "suspect"))
	})
}

func TestLeaveTopicStoresEveryAcknowledgedWriteOnAnotherHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a, b := storedPair(t)
		logs := a.joinLogs(t)
		b.joinLogs(t)
		c.settle()
		var acknowledged []string
		var writeErr, watchErr error
		var users sync.WaitGroup
		users.Go(func() {
			for ; writeErr == nil; time.Sleep(5 * time.Millisecond) {
				key := fmt.Sprint(len(acknowledged))
				if _, writeErr = logs.Set(t.Context(), key, nil, WriteOptions{}); writeErr == nil {
					acknowledged = append(acknowledged, key)
				}
			}
		})
		users.Go(func() {
			for _, err := range logs.Watch(t.Context(), "") {
				watchErr = err
			}
		})
		time.Sleep(100 * time.Millisecond)
		require.NoError(t, a.LeaveTopic(t.Context(), "logs", LeaveOptions{}))
		stored := b.storedLogs(t)
		users.Wait()
		require.NotEmpty(t, acknowledged)
		require.ElementsMatch(t, acknowledged, stored)
		require.Empty(t, a.storedLogs(t))
		require.ErrorAs(t, writeErr, new(*UnknownTopicError))
		require.ErrorAs(t, watchErr, new(*UnknownTopicError))
	})
}

func TestRejoinNeitherEquivocatesNorRestoresDeletedKeys(t *testing.T) {
	for _, partitioned := range []bool{false, true} {
		t.Run(fmt.Sprint("partitioned=", partitioned), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, a, b := storedPair(t)
				a.joinLogs(t, "deleted", "kept")
				theirs := b.joinLogs(t)
				c.settle()
				require.NoError(t, a.LeaveTopic(t.Context(), "logs", LeaveOptions{}))
				_, err := theirs.Delete(t.Context(), "deleted", WriteOptions{})
				require.NoError(t, err)
				if partitioned {
					c.partition(func(i int) int { return i })
				}
				ours := a.joinLogs(t, "new1", "new2") // as many versions as it had signed before
				require.NotContains(t, listedKeys(t, ours, ListOptions{}), "deleted")
				c.partition(func(int) int { return 0 })
				within(t, time.Minute, "both have all keys", func() bool {
					want := []string{"kept", "new1", "new2"}
					return slices.Equal(want, listedKeys(t, ours, ListOptions{})) && slices.Equal(want, listedKeys(t, theirs, ListOptions{}))
				})
				require.False(t, b.member(t, a).Equivocated)
				require.Zero(t, a.count(CountIdentity, "moved"))
			})
		})
	}
}

func TestRejoinDoesNotLookLikeARestoredDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a, b := storedPair(t)
		a.joinLogs(t, "stored")
		require.NoError(t, a.LeaveTopic(t.Context(), "logs", LeaveOptions{Force: true}))
		a.joinLogs(t, "later")
		b.joinLogs(t)
		c.settle()
		require.NoError(t, a.LeaveTopic(t.Context(), "logs", LeaveOptions{}))
		require.Equal(t, []string{"later", "stored"}, listedKeys(t, a.joinLogs(t), ListOptions{}))
		require.False(t, a.RolledBack())
		require.Zero(t, a.count(CountRecovery, "restored"))
	})
}

func TestLastHolderLeavesOnlyWithForceAndKeepsItsStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a, b := storedPair(t)
		a.joinLogs(t, "a")
		require.Equal(t, &LastHolderError{Topic: "logs"}, a.LeaveTopic(t.Context(), "logs", LeaveOptions{}))
		b.joinLogs(t, "b")
		time.Sleep(15 * time.Second)
		b.crash() // it still counts as alive
		require.ErrorAs(t, a.LeaveTopic(t.Context(), "logs", LeaveOptions{}), new(*LastHolderError))
		a.joinLogs(t, "c")
		require.NoError(t, a.LeaveTopic(t.Context(), "logs", LeaveOptions{Force: true}))
		require.Equal(t, []string{"main"}, a.Topics())
		c.settle()
		require.Equal(t, []string{"a", "b", "c"}, listedKeys(t, a.joinLogs(t), ListOptions{}))
	})
}

func TestLastTwoHoldersCannotLeaveAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a, b := storedPair(t)
		a.joinLogs(t, "k")
		b.joinLogs(t)
		c.settle()
		results := make(chan error)
		for _, n := range []*node{a, b} {
			go func() { results <- n.LeaveTopic(t.Context(), "logs", LeaveOptions{}) }()
		}
		require.ErrorAs(t, errors.Join(<-results, <-results), new(*LastHolderError))
		require.Contains(t, append(a.storedLogs(t), b.storedLogs(t)...), "k")
	})
}

func TestLeaveTopicKeepsTheStoreIfTheOtherHolderHasNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, b := c.start(withStore(openStore(t, t.TempDir()))), c.start()
		c.connect(a, b)
		a.joinLogs(t, "k")
		b.joinLogs(t)
		c.settle()
		require.NoError(t, a.LeaveTopic(t.Context(), "logs", LeaveOptions{}))
		require.Equal(t, []string{"k"}, a.storedLogs(t))
	})
}

func TestKeysExpireAfterTheirWriterLeftTheTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a, b := storedPair(t)
		_, err := a.joinLogs(t, "lasting").Set(t.Context(), "brief", nil, WriteOptions{TTL: 5 * time.Second})
		require.NoError(t, err)
		logs := b.joinLogs(t)
		c.settle()
		require.NoError(t, a.LeaveTopic(t.Context(), "logs", LeaveOptions{}))
		require.Equal(t, []string{"brief", "lasting"}, listedKeys(t, logs, ListOptions{}))
		time.Sleep(6 * time.Second)
		require.Equal(t, []string{"lasting"}, listedKeys(t, logs, ListOptions{}))
		require.Empty(t, listedKeys(t, logs, ListOptions{LiveOwners: true}))
	})
}
