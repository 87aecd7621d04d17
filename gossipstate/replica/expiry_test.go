package replica

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
)

// recordChanges watches the topic main from now on; the result returns the changes so far.
func (n *node) recordChanges(t *testing.T) func() []Event {
	var mu sync.Mutex
	var all []Event
	topic, synced := n.topic(t), make(chan struct{})
	go func() {
		live := false
		for e, err := range topic.Watch(context.Background(), "") {
			switch {
			case err != nil:
			case live:
				mu.Lock()
				all = append(all, e)
				mu.Unlock()
			case e.Kind == Synced:
				live = true
				close(synced)
			}
		}
	}()
	<-synced
	return func() []Event {
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(all)
	}
}

func (n *node) setFor(t *testing.T, key, value string, ttl time.Duration) Written {
	t.Helper()
	w, err := n.topic(t).Set(t.Context(), key, []byte(value), WriteOptions{TTL: ttl})
	require.NoError(t, err)
	return w
}

func (n *node) listKeys(t *testing.T, o ListOptions) (keys []string) {
	t.Helper()
	values, err := n.topic(t).List(t.Context(), o)
	require.NoError(t, err)
	for _, v := range values {
		keys = append(keys, v.Key)
	}
	return keys
}

func TestExpiredKeyOfADeadOwnerIsRemovedWithinASecond(t *testing.T) {
	for name, tc := range map[string]struct {
		ttl    time.Duration
		leaves bool
	}{
		"expires before the verdict": {ttl: 5 * time.Second},
		"expires after the verdict":  {ttl: 30 * time.Second},
		"owner leaves":               {ttl: 5 * time.Second, leaves: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes := newCluster(t).ring(3)
				owner, reader, other := nodes[0], nodes[1], nodes[2]
				owner.set(t, "setting", "x")
				owner.setFor(t, "~/svc", "a", tc.ttl)
				w := owner.setFor(t, "svc/primary", "a", tc.ttl)
				within(t, time.Second, "the reader has it", func() bool { return reader.get(t, "svc/primary") == "a" })
				require.Len(t, reader.listKeys(t, ListOptions{LiveOwners: true}), 3)
				changes := reader.recordChanges(t)
				if tc.leaves {
					require.NoError(t, owner.Leave(t.Context()))
				}
				owner.crash()

				within(t, time.Minute, "the key goes", func() bool { return reader.get(t, "svc/primary") == "" })
				verdict := reader.member(t, owner)
				require.Contains(t, []string{"dead", "left"}, verdict.Status)
				late := min(time.Since(verdict.Since), time.Since(w.Value.Expires))
				require.GreaterOrEqual(t, late, time.Duration(0))
				require.Less(t, late, time.Second)

				require.Equal(t, []string{"setting"}, reader.listKeys(t, ListOptions{}))
				require.Equal(t, []string{"setting"}, reader.listKeys(t, ListOptions{Owner: owner.host.ID()}))
				require.Empty(t, reader.listKeys(t, ListOptions{LiveOwners: true}))
				_, err := reader.topic(t).Get(t.Context(), "~/svc", owner.host.ID())
				require.ErrorIs(t, err, ErrNotFound)
				_, err = reader.topic(t).Delete(t.Context(), "svc/primary", WriteOptions{})
				require.ErrorIs(t, err, ErrNotFound)
				require.Len(t, changes(), 2)
				for _, e := range changes() {
					require.Equal(t, Deleted, e.Kind)
					require.Equal(t, CauseExpired, e.Cause)
					require.Equal(t, owner.host.ID(), e.New.Owner)
				}

				_, err = reader.topic(t).Set(t.Context(), "svc/primary", []byte("b"), WriteOptions{IfClock: new(gossipstate.Clock)})
				require.NoError(t, err)
				within(t, time.Second, "the new value wins", func() bool { return other.get(t, "svc/primary") == "b" })
			})
		})
	}
}

func TestAnExpiredKeyDoesNotReappearWhenItsOwnerRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		st := openStore(t, t.TempDir())
		reader, owner := c.start(), c.start(withStore(st))
		c.connect(owner, reader)
		owner.setFor(t, "svc", "a", 5*time.Second)
		require.NoError(t, owner.Leave(t.Context()))
		owner.kill()
		changes := reader.recordChanges(t)
		time.Sleep(10 * time.Second)

		c.connect(c.start(withKey(owner.key), withStore(st)), reader)
		time.Sleep(30 * time.Second)
		require.Equal(t, "alive", reader.status(t, owner))
		require.Len(t, changes(), 1)
		require.Equal(t, CauseExpired, changes()[0].Cause)
	})
}

func TestAFollowerHidesAKeyAMinuteAfterItsExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		owner, follower := c.start(), c.start(asFollower())
		c.connect(follower, owner)
		w := owner.setFor(t, "svc", "a", 20*time.Second)
		within(t, 10*time.Second, "the follower has it", func() bool { return follower.get(t, "svc") == "a" })
		changes := follower.recordChanges(t)
		owner.crash()
		time.Sleep(time.Until(w.Value.Expires.Add(policy.FollowerLag - time.Second)))
		require.Equal(t, "a", follower.get(t, "svc"))
		time.Sleep(2 * time.Second)
		require.Empty(t, follower.get(t, "svc"))
		require.Len(t, changes(), 1)
		require.Equal(t, CauseExpired, changes()[0].Cause)
	})
}
