package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/client"
	"github.com/p2pnode/p2pnode/testnet/testkit/sockettest"
)

// No node runs, so the client's error names the address that it has selected.
func TestLightClientSelectsTheSameNode(t *testing.T) {
	dir := sockettest.Dir(t)
	t.Setenv("HOME", dir)
	t.Setenv(config.EnvHome, dir+"/from-env")
	t.Setenv(config.EnvTokenFile, "")
	for _, name := range []string{".p2pnode-testnet/default", ".p2pnode-testnet/x", "default", "x"} {
		require.NoError(t, os.MkdirAll(filepath.Join(dir, name, "n1"), 0o700))
		plan := []byte(`{"nodes": [{"name": "n1", "port": 20000}]}`)
		require.NoError(t, os.WriteFile(filepath.Join(dir, name, "testnet.json"), plan, 0o600))
	}
	release, err := node.LockDir(dir+"/locked", node.LockInfo{API: "unix:" + dir + "/recorded"})
	require.NoError(t, err)
	defer release()

	for _, env := range []struct{ api, testnets string }{{}, {"unix:" + dir + "/env", dir}} {
		t.Setenv(config.EnvAPI, env.api)
		t.Setenv("P2PNODE_TESTNET_DIR", env.testnets)
		for _, cfg := range []client.Config{
			{}, {Home: dir}, {Home: dir + "/locked"}, {Node: "n1", Home: dir}, {Node: "x/n1"},
			{API: "unix:" + dir + "/flag", Node: "n1"},
		} {
			want, err := (&app{api: cfg.API, node: cfg.Node, home: cfg.Home}).apiAddr()
			require.NoError(t, err)
			c, err := client.NewClient(cfg)
			require.NoError(t, err)
			_, err = c.Get(t.Context(), "key")
			require.ErrorContains(t, err, strings.TrimPrefix(want, "unix:"), "%+v, %+v", cfg, env)
		}
	}
}
