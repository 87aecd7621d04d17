package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
)

func TestWorkKeysOfARevokedMemberSurviveARestartAndThenExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, key, st := newCluster(t), newKey(t), openStore(t, t.TempDir())
		boot := func() *node { return c.start(withKey(key), underAuthorities(key), withStore(st)) }
		n, member := boot(), c.start(underAuthorities(key))
		n.grant(t, member)
		member.reach(n)
		member.set(t, "work/job", "result")
		member.set(t, "~/other", "x")
		within(t, 20*time.Second, "both agree", func() bool { return c.equal(n, member) })
		n.revoke(t, member)
		for _, want := range [][]Value{{{Owner: member.host.ID(), Key: "work/job", Value: []byte("result")}}, nil} {
			time.Sleep(5 * time.Second)
			n.crash()
			n = boot()
			values, err := n.topic(t).FormerWork(t.Context())
			require.NoError(t, err)
			require.Equal(t, want, values)
			time.Sleep(2 * holder.FormerWorkFor)
		}
	})
}
