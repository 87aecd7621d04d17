package group_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/consensus/internal/group"
)

func TestForwardedRequestKeepsTheRightsOfItsSender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var listed peer.ID
		c := prepare(t, 4, 2, func(_ *node, cfg *group.Config) { cfg.AnyClient, cfg.Clients = false, []peer.ID{listed} })
		client, reader := c.Nodes[2], c.Nodes[3]
		listed = client.ID
		for _, n := range c.Nodes {
			n.Start()
		}
		leader := c.settle(2)
		c.Cut(leader, client)
		c.Cut(leader, reader)
		c.add(client, strings.Repeat("x", group.MaxMessage))
		who, err := reader.App().Call(t.Context(), []byte("who"))
		require.NoError(t, err)
		require.Equal(t, string(leader.ID), string(who))
		_, err = reader.App().Call(t.Context(), []byte("a"))
		require.ErrorIs(t, err, group.ErrNotClient)
	})
}
