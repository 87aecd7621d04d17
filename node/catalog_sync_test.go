package node_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/gossipstate/service/live"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/testnet/testkit/porttest"
)

func TestRestartedFirstNodeWaitsForItsFormerPeers(t *testing.T) {
	if testing.Short() {
		t.Skip("waits 5 s for a peer")
	}
	t.Parallel()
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

// firstNode returns the configuration of a node with a listener, a fixed address and no seeds. It makes the test parallel.
func firstNode(t *testing.T) node.Config {
	if testing.Short() {
		t.Skip("waits for peers")
	}
	t.Parallel()
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.DataDir, cfg.DNS.Listen = t.TempDir(), fmt.Sprint("127.0.0.1:", porttest.Reserve(t))
	cfg.Network.Listen = []string{fmt.Sprint("/ip4/127.0.0.1/tcp/", porttest.Reserve(t))}
	return cfg
}

func startNode(t *testing.T, cfg node.Config) *node.Node {
	n, err := node.Start(t.Context(), cfg, node.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	return n
}

// startMember starts a node that offers web, and has the address of first as its seed.
func startMember(t *testing.T, first node.Config) *node.Node {
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.Network.Bootstrap = first.Network.Listen
	n := startNode(t, cfg)
	require.NoError(t, n.Services().Register(t.Context(), service.Definition{Name: "web", Port: 80}))
	return n
}

// firstAnswer waits for the node's catalog, and returns the instances of web.
func firstAnswer(t *testing.T, n *node.Node) []*service.Instance {
	select {
	case <-n.Services().Synced():
	case <-time.After(2 * time.Minute):
	}
	c, err := n.Services().Catalog()
	require.NoError(t, err)
	return c.Service("web").Instances
}

func TestWipedFirstNodeAnswersOnlyAfterItsMembersRedial(t *testing.T) {
	t.Parallel()
	for name, lost := range map[string][]string{"same identity": {"state.db", "peers.json"}, "new identity": {"state.db", "peers.json", "identity.key"}} {
		t.Run(name, func(t *testing.T) {
			cfg := firstNode(t)
			first := startNode(t, cfg)
			firstAnswer(t, startMember(t, cfg))
			require.NoError(t, first.Close())
			for _, file := range lost {
				require.NoError(t, os.RemoveAll(filepath.Join(cfg.DataDir, file)))
			}
			require.Len(t, firstAnswer(t, startNode(t, cfg)), 1)
		})
	}
}

func TestNewSingleNodeAnswers(t *testing.T) {
	cfg := firstNode(t)
	cfg.Services = []service.Definition{{Name: "web", Port: 80}}
	require.Len(t, firstAnswer(t, startNode(t, cfg)), 1)
}

func TestWaitForFormerPeersSurvivesRestartsUntilTheyAreForgotten(t *testing.T) {
	cfg := firstNode(t)
	first, member := startNode(t, cfg), startMember(t, cfg)
	require.Eventually(t, func() bool {
		c, err := first.Services().Catalog()
		return err == nil && len(c.Service("web").Instances) == 1
	}, time.Minute, 50*time.Millisecond)
	for range 2 {
		require.NoError(t, first.Close())
		require.NoError(t, member.Close())
		first = startNode(t, cfg)
		require.Eventually(t, func() bool {
			members, _ := first.Replica().Members(t.Context())
			return slices.ContainsFunc(members, func(m replica.Member) bool { return m.Status == "dead" })
		}, 2*time.Minute, 50*time.Millisecond)
		time.Sleep(2 * time.Second) // a wrong catalog would appear meanwhile
		_, err := first.Services().Catalog()
		require.ErrorIs(t, err, live.ErrNotSynced)
	}
	_, err := first.Replica().Forget(t.Context(), member.Info().ID)
	require.NoError(t, err)
	require.Empty(t, firstAnswer(t, first))
}
