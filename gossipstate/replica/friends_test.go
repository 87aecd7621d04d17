package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestNewcomersWaitForTheTableBehindFriends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newCluster(t).start()
		var order []string
		n.inLoop(t, func(*loop) {
			for range cap(n.others) {
				n.others <- func(*loop) { order = append(order, "newcomer") }
			}
			for range 3 {
				n.commands <- func(*loop) { order = append(order, "friend") }
			}
		})
		synctest.Wait()
		require.Equal(t, []string{"friend", "friend", "friend", "newcomer"}, order[:4])
		require.Len(t, order, cap(n.others)+3)
	})
}

func TestAFriendIsWhoLivedForHalfOfTheNodesTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, old := c.start(), c.start()
		c.connect(a, old)
		require.True(t, a.friends.has(old.host.ID()), "nobody is known yet, so all are")
		time.Sleep(time.Minute)
		young := c.start()
		c.connect(a, young)
		within(t, 5*time.Second, "it is a member", func() bool { return a.status(t, young) == "alive" })
		require.True(t, a.friends.has(old.host.ID()))
		within(t, 2*maintainEvery, "it is a newcomer", func() bool { return !a.friends.has(young.host.ID()) })
		time.Sleep(2 * time.Minute)
		within(t, 2*maintainEvery, "it has become a friend", func() bool { return a.friends.has(young.host.ID()) })
	})
}
