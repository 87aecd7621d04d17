package testnet

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
)

func killAll(t *testing.T, o Options) {
	t.Helper()
	nodes, err := List(o)
	require.NoError(t, err)
	for _, n := range nodes {
		_, err := Kill(t.Context(), o, n.Name)
		require.NoError(t, err)
	}
}

func TestUpThatIsRefusedOrInterruptedKeepsAStoppedTestnet(t *testing.T) {
	t.Setenv("FAKE_MEMBERS", "2")
	o := fake(t, "node")
	o.Config = "state.max_memory = 48\n"
	r, err := Up(t.Context(), o, 2)
	require.NoError(t, err)
	require.False(t, r.Resumed)
	data := filepath.Join(r.Nodes[1].Home, "data")
	require.NoError(t, writeFile(data, nil))
	killAll(t, o)

	otherSetting, otherVoters := o, o
	otherSetting.Config, otherVoters.Voters = "state.max_memory = 64\n", 1
	for _, c := range []struct {
		o     Options
		nodes int
	}{{o, 1}, {otherSetting, 2}, {otherVoters, 2}} {
		_, err = Up(t.Context(), c.o, c.nodes)
		requireCode(t, err, node.CodeBadUsage, node.ExitUsage)
	}

	t.Setenv(helperEnv, "wait") // the nodes never become ready
	l, err := o.Layout()
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer cancel()
		for ps, err := l.processes(); err == nil && len(ps) == 0 && ctx.Err() == nil; {
			ps, err = l.processes()
		}
	}()
	_, err = Up(ctx, o, 2)
	require.ErrorIs(t, err, context.Canceled)
	require.FileExists(t, data)

	t.Setenv(helperEnv, "node")
	_, err = Up(t.Context(), o, 2)
	require.NoError(t, err, "the same settings are accepted")
}
