package replica

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/disk"
	"github.com/p2pnode/p2pnode/gossipstate/store"
)

// spoiled runs do on a new node, stops it, and damages the stored record of its key "spoiled". It then restarts the
// node without peers.
func (c *cluster) spoiled(do func(n *node), options ...nodeOption) (*node, *store.Store) {
	c.t.Helper()
	dir := c.t.TempDir()
	st := openStore(c.t, dir)
	n := c.start(withStore(st))
	n.set(c.t, "spoiled", "what-one-wrong-bit-is-in")
	do(n)
	n.kill()
	require.NoError(c.t, st.Close())
	flip(c.t, dir, "what-one-wrong-bit-is-in")
	st = openStore(c.t, dir)
	again := c.start(append(options, withKey(n.key), withStore(st), withFirstSync(0))...)
	again.awaitReady(c.t)
	return again, st
}

func TestWriteWithoutPeersKeepsTheIntactEntriesOfADamagedCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		other := c.start()
		var before Value
		n, _ := c.spoiled(func(n *node) {
			c.connect(n, other)
			for _, value := range []string{"red", "grey", "teal"} {
				n.set(t, "color", value)
			}
			n.set(t, "work/job", "its definition")
			n.set(t, "shape", "round")
			_, err := n.topic(t).Delete(t.Context(), "shape", WriteOptions{})
			require.NoError(t, err)
			before = mustGet(t, n, "color")
			within(t, 5*time.Second, "both agree", func() bool { return c.equal(n, other) })
		})
		_, err := n.topic(t).Set(t.Context(), "color", []byte("black"), WriteOptions{IfClock: new(gossipstate.Clock)})
		require.ErrorAs(t, err, new(*ConflictError), "it is there before the first write")
		after := mustGet(t, n, "color")
		require.Equal(t, []any{before.Value, before.Clock, before.Written}, []any{after.Value, after.Clock, after.Written})
		n.set(t, "size", "42")
		require.Empty(t, n.get(t, "work/job"), "a finished job would start again")
		c.connect(n, other)
		within(t, 20*time.Second, "both agree", func() bool { return c.equal(n, other) })
		require.Equal(t, "teal", other.get(t, "color"))
		require.Equal(t, "42", other.get(t, "size"))
		require.Empty(t, other.get(t, "shape"), "what was deleted stays so")
		deleted, err := other.topic(t).List(t.Context(), ListOptions{Prefix: "shape", Tombstones: true})
		require.NoError(t, err)
		require.Len(t, deleted, 1)
		require.Equal(t, "its definition", n.get(t, "work/job"), "the peer has handed back the whole job")
		require.Equal(t, "what-one-wrong-bit-is-in", n.get(t, "spoiled"))
	})
}

func TestPeerRestoresADamagedCopyEvenAfterTheNodeHasPublished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		other := c.start()
		n, _ := c.spoiled(func(n *node) {
			c.connect(n, other)
			n.set(t, "color", "teal")
			within(t, 5*time.Second, "both agree", func() bool { return c.equal(n, other) })
		})
		time.Sleep(time.Hour)
		require.Empty(t, n.get(t, "color"))
		c.connect(n, other)
		within(t, 20*time.Second, "all is back", func() bool {
			return n.get(t, "spoiled") != "" && n.get(t, "color") == "teal" && c.equal(n, other)
		})
		n.set(t, "size", "42")
		require.Equal(t, "what-one-wrong-bit-is-in", n.get(t, "spoiled"))
	})
}

// If salvaging waited for the next write, old values could reappear at any time, and beat what others have written
// since.
func TestIntactEntriesAreSalvagedSoonIfNoPeerHasTheCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		n, _ := c.spoiled(func(n *node) {
			n.set(t, "color", "teal")
			n.set(t, "shape", "round")
		})
		other := c.start(withFirstSync(0))
		other.set(t, "shape", "square")
		other.set(t, "shape", "flat")
		c.connect(n, other)
		within(t, 2*time.Minute, "it is back", func() bool { return other.get(t, "color") == "teal" && c.equal(n, other) })
		require.Equal(t, "flat", n.get(t, "shape"))
		time.Sleep(2 * time.Minute)
		own, err := n.topic(t).List(t.Context(), ListOptions{Owner: n.host.ID(), Prefix: "shape", Tombstones: true})
		require.NoError(t, err)
		require.True(t, own[0].Deleted, "it is withdrawn")
	})
}

func TestRecoveringAnOlderCopyDoesNotUndoLaterWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		other := c.start()
		n, _ := c.spoiled(func(n *node) {
			c.connect(n, other)
			n.set(t, "color", "teal")
			n.set(t, "shape", "round")
			within(t, 5*time.Second, "both agree", func() bool { return c.equal(n, other) })
			c.partition(func(index int) int { return index })
			n.set(t, "color", "red")
			_, err := n.topic(t).Delete(t.Context(), "shape", WriteOptions{})
			require.NoError(t, err)
		})
		c.partition(nil)
		c.connect(n, other)
		// Readers see the older copy while the salvaged entries are being stored, so equal states would not show the end of the recovery.
		within(t, 20*time.Second, "the peer has the copy that was signed again", func() bool {
			return other.digest(t, "main", n.self).Generation == n.digest(t, "members", n.self).Generation
		})
		require.NotEmpty(t, other.get(t, "spoiled"))
		require.Equal(t, "red", other.get(t, "color"))
		require.Empty(t, other.get(t, "shape"))
	})
}

func TestAuthorityKeepsARevocationAfterRecoveringAnOlderList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		key, dir := newKey(t), t.TempDir()
		st := openStore(t, dir)
		named := withConfig(func(cfg *Config) { cfg.Description.Name = "the-name-of-the-authority" })
		a, member := c.start(withKey(key), withStore(st), underAuthorities(key), named), c.start(underAuthorities(key))
		a.grant(t, member)
		c.connect(a, member)
		within(t, 20*time.Second, "it has the list", func() bool { return c.equal(a, member) })
		c.partition(func(index int) int { return index })
		a.revoke(t, member)
		a.kill()
		require.NoError(t, st.Close())
		flip(t, dir, "the-name-of-the-authority")
		c.partition(nil)
		lost := withConfig(func(cfg *Config) { cfg.AwaitList = true })
		a = c.start(withKey(key), withStore(openStore(t, dir)), underAuthorities(key), lost)
		c.connect(a, member)
		a.awaitReady(t)
		list, err := a.Access(t.Context())
		require.NoError(t, err)
		require.Len(t, list.Rules, 1, "its own")
	})
}

func TestForgottenNodeSalvagesNoSharedKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newOpenCluster(t)
		n, st := c.spoiled(func(n *node) {
			n.set(t, "color", "teal")
			n.set(t, "~/own", "mine")
		})
		n.inLoop(t, func(tb *loop) {
			tellForgotten(tb) // as peers tell it before it publishes itself
			require.NoError(t, tb.holder.PublishTopics(time.Now()))
			require.Equal(t, 1, tb.view.Me.Withdrew)
		})
		n.kill()
		again := c.start(withKey(n.key), withStore(st), withFirstSync(0))
		again.set(t, "size", "42")
		require.Empty(t, again.get(t, "color"), "at no later start either")
		require.Equal(t, "mine", again.get(t, "~/own"))
	})
}

func TestDiskRetryKeepsTheIntactEntriesOfADamagedCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		n, st := c.spoiled(func(n *node) { n.set(t, "color", "teal") })
		n.inLoop(t, func(tb *loop) { n.failWrite(tb, syscall.ENOSPC, time.Now().Add(-disk.RetryAfter)) })
		within(t, 5*time.Second, "it is tried", func() bool { return n.fault(t) == nil })
		n.kill()
		again := c.start(withKey(n.key), withStore(st), withFirstSync(0))
		again.set(t, "size", "42")
		require.Equal(t, "teal", again.get(t, "color"))
	})
}

func TestDiskRetryRemovesAFailedFirstWriteThatReachedTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		st := openStore(t, t.TempDir())
		n := c.start(withStore(st), withFirstSync(0))
		n.awaitReady(t)
		n.inLoop(t, func(tb *loop) {
			tt, now := tb.topics["main"], time.Now()
			refused, err := tt.State.Prepare(tb.view.Me.On("main", true), []gossipstate.Mutation{{Key: "color"}}, tb.r.sign, now, 0)
			require.NoError(t, err)
			require.NoError(t, tb.holder.Disk.StoreOwn(tt.Name, refused, now))
			tb.holder.Disk.Rewrite("main", n.self) // as after an error of the last sync
			n.failWrite(tb, syscall.EIO, now.Add(-disk.RetryAfter))
		})
		within(t, 5*time.Second, "it is tried", func() bool { return n.fault(t) == nil })
		n.kill()
		again := c.start(withKey(n.key), withStore(st), withFirstSync(0))
		again.awaitReady(t)
		require.Zero(t, again.digest(t, "main", n.self))
	})
}

func TestAuthorityToldToStartOverKeepsAnIntactAccessList(t *testing.T) {
	for _, test := range []struct {
		damaged string
		rules   int
	}{
		{"the-name-of-the-authority", 3},
		{"access/write/app/", 1}, // or every member might write there
	} {
		t.Run(test.damaged, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				key, dir := newKey(t), t.TempDir()
				st := openStore(t, dir)
				named := withConfig(func(cfg *Config) { cfg.Description.Name = "the-name-of-the-authority" })
				a := c.start(withKey(key), withStore(st), underAuthorities(key), named)
				member := c.start(underAuthorities(key))
				a.grant(t, member)
				_, err := a.EditAccess(t.Context(), func(l *gossipstate.Access, self gossipstate.ID) ([]gossipstate.Mutation, error) {
					return l.AllowWrite(self, "app/"), nil
				})
				require.NoError(t, err)
				a.kill()
				require.NoError(t, st.Close())
				flip(t, dir, test.damaged)
				a = c.start(withKey(key), withStore(openStore(t, dir)), underAuthorities(key), withFirstSync(0))
				a.awaitReady(t)
				list, err := a.Access(t.Context())
				require.NoError(t, err)
				require.Len(t, list.Rules, test.rules)
				require.Empty(t, a.member(t, a).Name)
			})
		})
	}
}
