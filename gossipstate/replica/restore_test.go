package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
)

// deleteWithoutTrace deletes a key of n, and drops all its tombstones.
func (n *node) deleteWithoutTrace(t *testing.T, key string) {
	t.Helper()
	n.mustWrite(t, gossipstate.Mutation{Key: key, Delete: true})
	n.inLoop(t, func(tb *loop) {
		for _, tt := range tb.topics {
			tt.State.SetGuard(nil)
			err := tb.holder.CommitDecided(lifetime.Commit{
				Topic: tt.Name, Mutations: []gossipstate.Mutation{{Key: "~/other"}}, ForgetBefore: gossipstate.ForgetAll,
			}, time.Now())
			require.NoError(t, err)
			require.Empty(t, tt.State.Tombstones(n.self))
		}
	})
}

func TestRestoreRevivesNothingWithoutTombstonesUnlessItOverwrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		authority, members := c.admitted(2)
		members[1].set(t, "of-revoked", "saved")
		authority.set(t, "deleted", "saved")
		authority.set(t, "changed", "saved")
		time.Sleep(5 * time.Second)
		all, _ := authority.backUp(t)
		authority.revoke(t, members[1])
		authority.set(t, "changed", "later")
		authority.set(t, "created", "later")
		authority.deleteWithoutTrace(t, "deleted")
		time.Sleep(5 * time.Second)

		rs := authority.beginRestore(t, all, authority)
		added, kept, err := rs.Access(t.Context())
		require.NoError(t, err)
		require.Equal(t, [2]int{0, 1}, [2]int{added, kept})
		want := Adopted{Conflicts: []AdoptConflict{
			{Topic: "main", Key: "changed", Owner: authority.host.ID()},
			{Topic: "main", Key: "deleted", Owner: authority.host.ID(), Deleted: true, Removed: true},
			{Topic: "main", Key: "of-revoked", Owner: members[1].host.ID(), Deleted: true, Removed: true},
		}}
		keys, err := rs.Keys(t.Context(), "main")
		require.NoError(t, err)
		require.Equal(t, want, keys.Adopted)
		require.Equal(t, want, members[0].mustAdopt(t, all))

		adopted, err := members[0].adoptAll(t, all, AdoptOptions{Overwrite: true})
		require.NoError(t, err)
		require.Equal(t, Adopted{Written: 3}, adopted)
		c.settle()
		for _, key := range []string{"changed", "deleted", "of-revoked"} {
			require.Equal(t, "saved", authority.get(t, key), key)
		}
		require.Equal(t, "later", authority.get(t, "created"))
	})
}

func TestRestoreRebuildsInPartsAndRevivesNothingWhenRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		old, members := c.admitted(1)
		members[0].set(t, "a/key", "saved")
		members[0].set(t, "b/key", "saved")
		all, _ := old.backUp(t)
		old.kill()
		members[0].kill()

		n := c.start(withKey(old.key), underAuthorities(old.key), withConfig(func(cfg *Config) { cfg.AwaitList = true }))
		n.beginRestore(t, all, old)
		adopted, err := n.adoptAll(t, all, AdoptOptions{Prefix: "a/"})
		require.NoError(t, err)
		require.Equal(t, Adopted{Written: 1}, adopted)
		require.Equal(t, Adopted{Written: 1, Unchanged: 1}, n.mustAdopt(t, all))

		n.deleteWithoutTrace(t, "b/key")
		require.Len(t, n.mustAdopt(t, all).Conflicts, 1)
		require.Empty(t, n.get(t, "b/key"))
	})
}

func TestRestoreSkipsTheKeysOfAMemberThatATrustedNetworkForgot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		trusting := withConfig(func(cfg *Config) { cfg.Liveness.Trusting = true })
		n, gone := c.start(trusting), c.start(trusting)
		c.connect(n, gone)
		gone.set(t, "key", "saved")
		all := gone.export(t, ExportOptions{})
		time.Sleep(5 * time.Second)
		gone.kill()
		within(t, time.Minute, "it is forgotten", func() bool {
			changed, _ := n.Forget(t.Context(), gone.host.ID())
			return changed
		})
		require.Len(t, n.mustAdopt(t, all).Conflicts, 1)
		require.Empty(t, n.get(t, "key"))
	})
}

func TestRestoreRebuildsALostTopicAfterAForcedRetirement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		authority, members := newCluster(t).admitted(1)
		lost := members[0]
		lost.lose()
		lost.set(t, "key", "saved")
		all := lost.export(t, ExportOptions{})
		lost.kill()
		retire := func(a *gossipstate.Access, by gossipstate.ID) ([]gossipstate.Mutation, error) {
			edit, err := a.Retire(by, lost.self, "lost")
			return append(edit, a.DropKeys(lost.self)...), err
		}
		_, err := authority.EditAccess(t.Context(), retire)
		require.NoError(t, err)
		require.Equal(t, Adopted{Written: 1}, authority.mustAdopt(t, all))
	})
}
