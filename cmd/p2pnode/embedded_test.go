package main

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/testkit/sockettest"
)

func TestCommandsWorkOnAnEmbeddedNodeOnceItServesItsAPI(t *testing.T) {
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.DataDir = sockettest.Dir(t)
	n, err := node.Start(t.Context(), cfg, node.Options{})
	require.NoError(t, err)
	defer n.Close()
	run := func(args ...string) (string, error) {
		out, err := exec.Command("p2pnode", append([]string{"--home", cfg.DataDir}, args...)...).CombinedOutput()
		return string(out), err
	}

	out, err := run("status")
	require.Error(t, err)
	require.Contains(t, out, "api.Start")
	require.NotContains(t, out, "no node is running")

	stop, err := api.Start(n)
	require.NoError(t, err)
	for _, args := range [][]string{{"status"}, {"state", "set", "color", "teal"}, {"state", "get", "color"}} {
		out, err = run(args...)
		require.NoError(t, err, out)
	}
	require.Contains(t, out, "teal")
	out, err = run("stop")
	require.NoError(t, err, out)
	<-n.Done()
	require.NoError(t, stop())
	out, _ = run("status")
	require.Contains(t, out, "no node is running")
}
