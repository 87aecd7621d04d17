package replica

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

func (n *node) backUp(t *testing.T) (all []*Snapshot, topics []SavedTopic) {
	t.Helper()
	topics, err := n.Backup(t.Context(), func(s *Snapshot) error {
		all = append(all, s)
		return nil
	})
	require.NoError(t, err)
	return all, topics
}

func (n *node) beginRestore(t *testing.T, all []*Snapshot, authority *node) *Restoration {
	t.Helper()
	rs, err := n.Restore(n.Network(), []peer.ID{PeerOf(authority.self)}, AdoptOptions{})
	require.NoError(t, err)
	for _, s := range all {
		require.NoError(t, rs.Add(s))
	}
	require.NoError(t, rs.Begin(t.Context()))
	return rs
}

func TestBackupReadsUnjoinedTopicFromItsHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		n, holder := c.start(), c.start(withConfig(func(cfg *Config) { cfg.Topics = []string{"extra", "main"} }))
		c.connect(n, holder)
		extra, err := holder.Topic("extra")
		require.NoError(t, err)
		for i := range 12 {
			_, err := extra.Set(t.Context(), strconv.Itoa(i), make([]byte, 60_000), WriteOptions{})
			require.NoError(t, err)
		}
		holder.inLoop(t, func(tb *loop) { tb.sessionBytes = 100_000 }) // the transfer takes several sessions
		c.settle()
		_, topics := n.backUp(t)
		require.Equal(t, []SavedTopic{{Name: "extra", Keys: 12}, {Name: "main"}}, topics)
		require.Equal(t, []string{"main"}, n.Topics())

		holder.crash()
		_, topics = n.backUp(t)
		require.Error(t, topics[0].Missing)
		require.ErrorContains(t, topics[1].Missing, "cut off")
	})
}

func TestBackupIncludesWritesThatHaveNotSpreadYet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		n, writer := c.start(), c.start()
		c.connect(n, writer)
		time.Sleep(10 * time.Second)
		for i := range 3 {
			writer.set(t, strconv.Itoa(i), "v")
		}
		_, topics := n.backUp(t)
		require.Equal(t, []SavedTopic{{Name: "main", Keys: 3}}, topics)
	})
}

func TestRestoreKeepsLaterRevocationsAndDeletions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		authority, members := newCluster(t).admitted(2)
		members[0].set(t, "kept", "1")
		authority.set(t, "deleted", "1")
		time.Sleep(5 * time.Second)
		all, _ := authority.backUp(t)
		authority.revoke(t, members[1])
		authority.mustWrite(t, gossipstate.Mutation{Key: "deleted", Delete: true})

		rs := authority.beginRestore(t, all, authority)
		added, kept, err := rs.Access(t.Context())
		require.NoError(t, err)
		require.Equal(t, [2]int{0, 1}, [2]int{added, kept})
		keys, err := rs.Keys(t.Context(), "main")
		require.NoError(t, err)
		conflict := AdoptConflict{Topic: "main", Key: "deleted", Owner: PeerOf(authority.self), Deleted: true}
		require.Equal(t, Adopted{Unchanged: 1, Conflicts: []AdoptConflict{conflict}}, keys.Adopted)
	})
}

func TestRestoreGivesWipedAuthorityItsListAndOwnKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		old, members := c.admitted(1)
		old.set(t, "~/role", "db")
		old.set(t, gossipstate.LayerPrefix+"consensus", "of an ended process")
		all, _ := old.backUp(t)
		old.kill()
		members[0].kill()

		n := c.start(withKey(old.key), underAuthorities(old.key), withConfig(func(cfg *Config) { cfg.AwaitList = true }))
		keys, err := n.beginRestore(t, all, old).Keys(t.Context(), "main")
		require.NoError(t, err)
		require.Equal(t, 1, keys.Written)
		require.Equal(t, "db", n.get(t, "~/role"))
		require.True(t, n.Contributes(PeerOf(members[0].self), "any"), "the member is admitted again")
	})
}

func TestDeletedKeyDoesNotRepeatAVersionAfterARestore(t *testing.T) {
	for _, evidence := range []string{"tombstone", "dropped clock", "dropped clock of another holder"} {
		t.Run(evidence, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				old := c.start()
				for range 5 {
					old.set(t, "limit", "old")
				}
				old.set(t, "kept", "x")
				if evidence == "tombstone" {
					old.mustWrite(t, gossipstate.Mutation{Key: "limit", Delete: true})
				} else {
					old.deleteWithoutTrace(t, "limit")
				}
				saver := old
				if evidence == "dropped clock of another holder" {
					saver = c.start(withConfig(func(cfg *Config) { cfg.Topics = []string{"other"} }))
					c.connect(saver, old)
					c.settle()
				}
				all, topics := saver.backUp(t)

				st := openStore(t, t.TempDir())
				n := c.start(withStore(st))
				rs := n.beginRestore(t, all, old)
				if evidence != "tombstone" { // as in a backup of an earlier release
					rs.AddTopic(topics[0])
				}
				_, err := rs.Keys(t.Context(), "main")
				require.NoError(t, err)
				record, err := st.Local("clock/main")
				require.NoError(t, err)
				require.Equal(t, []byte{6}, record, "it would survive a crash")
				require.EqualValues(t, 7, n.set(t, "limit", "new").Value.Clock)
				require.EqualValues(t, 2, n.set(t, "kept", "y").Value.Clock, "a restored key keeps its version")
			})
		})
	}
}
