package group_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/consensus/internal/group"
)

func TestAGroupServesAClientThroughTheLossOfItsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		founded := uint64(time.Now().Unix())
		c := start(t, 4, 3)
		client, old := c.Nodes[3], c.leader()
		first := c.add(client, "a")
		require.Greater(t, first, founded<<20)

		_, err := client.App().Call(t.Context(), []byte("read"))
		require.NoError(t, err)
		_, err = client.App().Call(t.Context(), []byte("fail"))
		require.Equal(t, &group.RemoteError{Text: "as requested"}, err)
		_, err = client.App().Call(t.Context(), make([]byte, group.MaxMessage+1))
		require.ErrorIs(t, err, group.ErrTooLarge)
		follower := c.others(3, old)[0]
		who, err := follower.App().CallAny(t.Context(), []byte("who"))
		require.NoError(t, err)
		require.Equal(t, string(follower.ID), string(who))

		old.Kill()
		require.Greater(t, c.add(client, "b"), first)
		old.Start()
		c.settle(3)
		c.expect([]string{"a", "b"}, c.Nodes[:3]...)
	})
}
