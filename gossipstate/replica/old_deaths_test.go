package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestARestartedNodeRemembersADeathAndAnExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, st := newCluster(t), openStore(t, t.TempDir())
		reader, owner := c.start(withStore(st)), c.start()
		c.connect(owner, reader)
		owner.setFor(t, "svc", "a", 5*time.Second)
		time.Sleep(3 * time.Second)
		require.Equal(t, "a", reader.get(t, "svc"))
		owner.crash()
		within(t, time.Minute, "the owner is dead", func() bool { return reader.status(t, owner) == "dead" })
		for range 2 {
			time.Sleep(time.Second)
			reader.kill()
			reader = c.start(withKey(reader.key), withStore(st))
			require.Equal(t, "dead", reader.status(t, owner))
			require.Empty(t, reader.get(t, "svc"))
		}
		c.connect(c.start(withKey(owner.key)), reader)
		within(t, time.Minute, "the owner is back", func() bool { return reader.status(t, owner) == "alive" })
	})
}

func TestAJoiningNodeDoesNotReportAnOldDeathAsNew(t *testing.T) {
	for name, alone := range map[string]time.Duration{"syncs before it is ready": 0, "is ready before it syncs": 5 * time.Second} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				nodes := c.ring(4)
				seed, gone := nodes[0], nodes[1]
				gone.setFor(t, "svc", "a", 5*time.Second)
				time.Sleep(3 * time.Second)
				gone.crash()
				within(t, time.Minute, "the member is dead", func() bool { return seed.status(t, gone) == "dead" })
				time.Sleep(10 * time.Second)

				joiner, transitions := c.start(withFirstSync(3*time.Second)), newFeed[Transition]()
				joiner.inLoop(t, func(l *loop) { l.feeds[transitions] = true })
				changes := joiner.recordChanges(t)
				time.Sleep(alone)
				c.connect(joiner, seed)
				require.NoError(t, joiner.AwaitSync(t.Context()))
				<-joiner.Ready()
				require.Equal(t, "dead", joiner.status(t, gone))
				time.Sleep(20 * time.Second)
				require.Empty(t, changes(), "the expired key was shown")
				seen, _ := transitions.take()
				status := ""
				for _, tr := range seen {
					if tr.ID == gone.host.ID() {
						require.True(t, tr.Initial, "%+v", tr)
						require.Equal(t, status, tr.From)
						status = tr.To
					}
				}
				require.Equal(t, "dead", status)
			})
		})
	}
}

func TestAKeyExpiresAlthoughItsLiveWriterCannotStoreTheDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, st := newCluster(t), openStore(t, t.TempDir())
		reader, owner := c.start(), c.start(withStore(st))
		c.connect(owner, reader)
		owner.setFor(t, "svc", "a", 10*time.Second)
		require.NoError(t, st.Close())
		time.Sleep(9 * time.Second)
		require.Equal(t, "a", reader.get(t, "svc"))
		changes := reader.recordChanges(t)
		time.Sleep(8 * time.Second)
		require.Empty(t, reader.get(t, "svc"))
		require.Empty(t, owner.get(t, "svc"))
		time.Sleep(time.Minute)
		require.Equal(t, "alive", reader.status(t, owner))
		require.Len(t, changes(), 1)
		require.Equal(t, CauseExpired, changes()[0].Cause)
	})
}
