package node

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/gossipstate/service/live"
)

func TestRestartedFirstNodeWaitsForItsFormerPeers(t *testing.T) {
	t.Parallel()
	onLoopback(t, func(t *testing.T, net *loopback) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		start := func(dir string, topics ...string) *running {
			cfg := DefaultConfig(ProfileLocal)
			cfg.DataDir, cfg.Network.Topics, cfg.Catalog.Topic = dir, topics, "services"
			return net.start(cfg)
		}
		awaitWeb := func(n *running) {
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
		require.NoError(t, first.stop())
		require.NoError(t, second.stop())

		first = start(dir, "main", "services")
		synctest.Sleep(time.Second) // a wrong catalog would appear meanwhile
		_, err := first.Services().Catalog()
		require.ErrorIs(t, err, live.ErrNotSynced)
		require.NoError(t, first.Join(ctx, start("", "services").Addrs()...))
		awaitWeb(first)
	})
}

// firstNode returns the configuration of a node that serves its catalog, and has a fixed address and no seeds.
func (l *loopback) firstNode() Config {
	cfg := DefaultConfig(ProfileLocal)
	cfg.DataDir, cfg.Consul.Listen = l.t.TempDir(), "127.0.0.1:8500" // only an API server would open that port
	cfg.Network.Listen = []string{quicAt(l.nextIP())}
	return cfg
}

// startMember starts a node that offers web, and has the address of first as its seed.
func (l *loopback) startMember(first Config) *running {
	cfg := DefaultConfig(ProfileLocal)
	cfg.Network.Bootstrap = first.Network.Listen
	n := l.start(cfg)
	require.NoError(l.t, n.Services().Register(l.t.Context(), service.Definition{Name: "web", Port: 80}))
	return n
}

// firstAnswer waits for the node's catalog, and returns the instances of web.
func firstAnswer(t *testing.T, n *running) []*service.Instance {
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
			onLoopback(t, func(t *testing.T, net *loopback) {
				cfg := net.firstNode()
				first := net.start(cfg)
				firstAnswer(t, net.startMember(cfg))
				require.NoError(t, first.stop())
				for _, file := range lost {
					require.NoError(t, os.RemoveAll(filepath.Join(cfg.DataDir, file)))
				}
				require.Len(t, firstAnswer(t, net.start(cfg)), 1)
			})
		})
	}
}

func TestNewSingleNodeAnswers(t *testing.T) {
	t.Parallel()
	onLoopback(t, func(t *testing.T, net *loopback) {
		cfg := net.firstNode()
		cfg.Services = []service.Definition{{Name: "web", Port: 80}}
		require.Len(t, firstAnswer(t, net.start(cfg)), 1)
	})
}

func TestWaitForFormerPeersSurvivesRestartsUntilTheyAreForgotten(t *testing.T) {
	t.Parallel()
	onLoopback(t, func(t *testing.T, net *loopback) {
		cfg := net.firstNode()
		first, member := net.start(cfg), net.startMember(cfg)
		require.Eventually(t, func() bool {
			c, err := first.Services().Catalog()
			return err == nil && len(c.Service("web").Instances) == 1
		}, time.Minute, 50*time.Millisecond)
		for range 2 {
			require.NoError(t, first.stop())
			require.NoError(t, member.stop())
			first = net.start(cfg)
			require.Eventually(t, func() bool {
				members, _ := first.Replica().Members(t.Context())
				return slices.ContainsFunc(members, func(m replica.Member) bool { return m.Status == "dead" })
			}, 2*time.Minute, 50*time.Millisecond)
			synctest.Sleep(2 * time.Second) // a wrong catalog would appear meanwhile
			_, err := first.Services().Catalog()
			require.ErrorIs(t, err, live.ErrNotSynced)
		}
		_, err := first.Replica().Forget(t.Context(), member.Info().ID)
		require.NoError(t, err)
		require.Empty(t, firstAnswer(t, first))
	})
}
