package node

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// BenchmarkFullBootstrap measures how long 100 nodes that start together take to all know each other, when their only
// bootstrap peer keeps at most 16 connections.
func BenchmarkFullBootstrap(b *testing.B) {
	const limit, newcomers = 16, 100
	for range b.N {
		cfg := localConfig(b, "full")
		cfg.Network.MaxPeers, cfg.Network.LowPeers = limit, limit
		full := start(b, cfg)
		began := time.Now()
		all := make([]*running, newcomers)
		var starts sync.WaitGroup
		for i := range all {
			cfg := localConfig(b, fmt.Sprint("n", i))
			cfg.Network.Bootstrap = []string{full.address()}
			starts.Go(func() { all[i] = start(b, cfg) })
		}
		starts.Wait()
		for _, n := range all {
			require.Eventually(b, func() bool {
				members, err := n.Replica().Members(b.Context())
				return err == nil && len(members) == newcomers+1
			}, 5*time.Minute, 100*time.Millisecond)
		}
		b.ReportMetric(time.Since(began).Seconds(), "s/joined")
		b.ReportMetric(float64(full.discovery.Counters().LetGo), "let-go")
		b.ReportMetric(float64(full.refused.Connections.Load()), "refused")
		for _, n := range append(all, full) {
			require.NoError(b, n.stop())
		}
	}
}

// Neither the connection manager nor a node at its peer limit closes a protected connection.
func TestMeshAndBootstrapPeersAreProtected(t *testing.T) {
	t.Parallel()
	first := start(t, localConfig(t, "first"))
	cfg := localConfig(t, "second")
	cfg.Network.Bootstrap = []string{first.address()}
	connections := start(t, cfg).host.ConnManager()
	for _, tag := range []string{"p2pnode", "pubsub:" + replica.GossipTopic(cfg.Network.Name, "main")} {
		require.Eventually(t, func() bool { return connections.IsProtected(first.Info().ID, tag) }, time.Minute, 20*time.Millisecond, tag)
	}
}
