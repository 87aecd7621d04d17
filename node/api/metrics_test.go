package api_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
)

func TestMetricsShowProblems(t *testing.T) {
	t.Parallel()
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.DataDir, cfg.Network.Private, cfg.State.MaxMemory = t.TempDir(), true, 4
	n, client, start := serveReal(t, cfg)
	start()
	<-n.Ready()
	ctx := t.Context()
	shows := func(patterns ...string) {
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			text, err := client.Metrics(ctx)
			require.NoError(c, err)
			for _, pattern := range patterns {
				assert.Regexp(c, "(?m)^p2pnode_"+pattern+"$", string(text))
			}
		}, time.Minute, 50*time.Millisecond)
	}
	shows(`health_check{check="access"} 0`, `quota_used_ratio{topic="main"} 0`, `state_memory_limit_bytes 4.194304e\+06`,
		`access_list_rules 1`, `access_list_used_ratio 0\.00\d+`)

	_, err := n.CreateInvite(ctx, node.InviteOptions{})
	require.NoError(t, err)
	var txn Txn
	for _, r := range "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789" {
		txn.Set = append(txn.Set, TxnSet{Key: string(r), Value: strings.Repeat("v", 60_000)})
	}
	_, err = client.Transact(ctx, txn, TxnOptions{})
	require.NoError(t, err)
	_, err = client.RegisterService(ctx, "web", ServiceRegistration{Port: 80})
	require.NoError(t, err)
	require.NoError(t, n.Services().SetMaintenance(ctx, "web", true, ""))
	shows(`health_check{check="memory"} 1`, `problems{code="state-nearly-full"} 1`, `quota_used_ratio{topic="main"} 0\.05\d+`,
		`state_memory_bytes [34]\.\d+e\+06`, `access_list_rules 2`, `service_down{service="web"} 1`)
}
