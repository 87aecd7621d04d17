package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

func (n *node) reportsRefusal(t *testing.T) bool {
	list, err := n.Access(t.Context())
	require.NoError(t, err)
	return list.Refused
}

func TestNewerListOutweighsRemovedMembersThatAdmitEachOther(t *testing.T) {
	for _, refuser := range []string{"authority", "member"} {
		t.Run(refuser, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				a, members := c.admitted(3)
				stays, x, y := members[0], members[1], members[2]
				c.connect(x, y)
				c.partition(func(i int) int { return i / 2 })
				time.Sleep(time.Minute)
				a.revoke(t, x)
				a.revoke(t, y)
				c.settle()
				require.False(t, x.reportsRefusal(t))

				by := a
				c.partition(nil)
				if refuser == "member" {
					by = stays
					c.partition(func(i int) int { return min(i, 1) }) // the authority is away
				}
				x.reach(by)
				within(t, 10*time.Second, "x learns of its removal", func() bool { return x.reportsRefusal(t) })
				for range 90 {
					time.Sleep(time.Second)
					require.True(t, x.reportsRefusal(t), "a sync with y must not end the refusal")
				}

				c.partition(nil)
				a.grant(t, x)
				x.reach(a)
				within(t, time.Minute, "x is admitted again", func() bool { return !x.reportsRefusal(t) })
			})
		})
	}
}

func TestARehearsedRestoreIgnoresTheRefusalsOfProduction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		production, theirs := c.admitted(1)
		authority, ours := c.admitted(1)
		authority.grantAs(t, production, gossipstate.RoleAuthority) // as the restored list does
		authority.grant(t, theirs[0])
		within(t, 15*time.Second, "the member has that list", func() bool { return c.equal(authority, ours[0]) })
		for _, n := range []*node{authority, ours[0]} {
			c.partition(func(i int) int { // only production is in reach, as just after a start
				if c.nodes[i] == n {
					return 0
				}
				return i / 2
			})
			time.Sleep(time.Minute)
			n.reach(production)
			n.reach(theirs[0])
			for range 10 {
				time.Sleep(time.Second)
				require.False(t, n.reportsRefusal(t))
			}
		}
	})
}
