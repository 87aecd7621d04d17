package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// removalsOf returns a function that lists the keys which a watch of r has reported as deleted.
func removalsOf(t *testing.T, r *Reader) func() []string {
	removed := make(chan string, 100)
	go func() {
		for e, err := range r.Watch(t.Context(), "") {
			if err != nil {
				return
			}
			if e.Kind == Deleted {
				removed <- e.Old.Key
			}
		}
	}()
	synctest.Wait()
	return func() (keys []string) {
		for len(removed) > 0 {
			keys = append(keys, <-removed)
		}
		return keys
	}
}

// holdsValue reports whether n's own namespace has a value under key.
func (n *node) holdsValue(t *testing.T, key string) (live bool) {
	n.inLoop(t, func(tb *loop) { live = tb.topics["main"].State.GetOwned(n.self, key).Live() })
	return live
}

func TestAnOverwrittenValueStaysWhileAHolderCannotStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, st := newCluster(t), openStore(t, t.TempDir())
		first, second, full := c.start(), c.start(), c.start(withStore(st))
		c.line(first, second, full)
		first.set(t, "early", "old")
		first.set(t, "late", "old")
		time.Sleep(3 * time.Second)
		second.set(t, "early", "new")
		within(t, 2*time.Minute, "the overwritten value is withdrawn", func() bool { return !first.holdsValue(t, "early") })
		require.NoError(t, st.Close())
		second.set(t, "late", "new")
		time.Sleep(5 * time.Minute)
		require.True(t, first.holdsValue(t, "late"))
	})
}

// Writers do not wait for a follower before they withdraw, so it gets each writer's withdrawal together with that
// writer's new value.
func TestAFollowerThatWasCutOffSeesNoOverwriteAsADelete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, b, follower := c.start(), c.start(), c.start(asFollower())
		c.line(a, b, follower)
		a.set(t, "of-a", "old")
		a.set(t, "deleted", "old")
		b.set(t, "of-b", "old")
		time.Sleep(15 * time.Second)
		reader, err := follower.reader("main")
		require.NoError(t, err)
		removed := removalsOf(t, &reader)
		c.partition(func(index int) int { return index / 2 })
		time.Sleep(time.Minute)
		a.set(t, "of-b", "new")
		b.set(t, "of-a", "new")
		b.mustWrite(t, gossipstate.Mutation{Key: "deleted", Delete: true})
		time.Sleep(2 * time.Minute)
		require.False(t, a.holdsValue(t, "of-a") || b.holdsValue(t, "of-b"))
		c.partition(nil)
		within(t, 2*time.Minute, "it has caught up", func() bool { return c.equal(a, b, follower) })
		synctest.Wait()
		require.Equal(t, []string{"deleted"}, removed())
	})
}

func TestKeysThatNobodyMayAdoptSurviveARetirementAndARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, key := newCluster(t), newKey(t)
		authority, writer := c.custodian(withKey(key), underAuthorities(key)).boot(), c.custodian(underAuthorities(key)).boot()
		edit := func(change AccessEdit) {
			_, err := authority.EditAccess(t.Context(), change)
			require.NoError(t, err)
			time.Sleep(5 * time.Second)
		}
		allow := func(n *custodian) {
			edit(func(a *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
				return a.AllowWrite(n.self, "app/"), nil
			})
		}
		authority.grant(t, writer.node)
		writer.reach(authority.node)
		allow(writer)
		writer.set(t, "app/port", "80")
		time.Sleep(3 * time.Second)
		edit(func(a *gossipstate.Access, by gossipstate.ID) ([]gossipstate.Mutation, error) {
			return a.Retire(by, writer.self, "")
		})
		authority.kill()
		require.Equal(t, "80", authority.boot().get(t, "app/port"))
		time.Sleep(pastForgetting)
		require.Equal(t, []string{"app/port"}, authority.listKeys(t, ListOptions{AtRisk: true}))

		allow(authority)
		require.True(t, authority.holdsValue(t, "app/port"))
		require.Equal(t, []string{"app/port"}, authority.listKeys(t, ListOptions{}))
	})
}
