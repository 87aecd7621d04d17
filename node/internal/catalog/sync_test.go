package catalog_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/gossipstate/service/live"
	"github.com/p2pnode/p2pnode/node"
)

func TestRestartedFirstNodeWaitsForItsFormerPeers(t *testing.T) {
	if testing.Short() {
		t.Skip("waits 5 s for a peer")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	start := func(dir string, topics ...string) *node.Node {
		cfg := node.DefaultConfig(node.ProfileLocal)
		cfg.DataDir, cfg.Network.Topics, cfg.Catalog.Topic = dir, topics, "services"
		n, err := node.Start(ctx, cfg, node.Options{})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, n.Close()) })
		return n
	}
	awaitWeb := func(n *node.Node) {
		for c, err := range n.Services().Watch(ctx, "web") {
			if require.NoError(t, err); len(c.Service("web").Healthy("")) == 1 {
				return
			}
		}
	}
	dir := t.TempDir()
	first, second := start(dir, "main", "services"), start("", "other", "services")
	require.NoError(t, first.Services().Register(ctx, service.Definition{Name: "web", Port: 80}))
	awaitWeb(first) // it expects no peer
	require.NoError(t, first.Join(ctx, second.Addrs()...))
	awaitWeb(second)
	require.ErrorContains(t, second.LeaveTopic(ctx, "services", replica.LeaveOptions{}), "services use topic")
	require.NoError(t, first.Close())
	require.NoError(t, second.Close())

	first = start(dir, "main", "services")
	time.Sleep(time.Second) // a wrong catalog would appear meanwhile
	_, err := first.Services().Catalog()
	require.ErrorIs(t, err, live.ErrNotSynced)
	require.NoError(t, first.Join(ctx, start("", "services").Addrs()...))
	awaitWeb(first)
}
