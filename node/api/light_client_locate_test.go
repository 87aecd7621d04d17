package api_test

import (
	"io/fs"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/client"
)

func TestLightClientFindsTheNodeAsTheCommandDoes(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the paths are those of Linux")
	}
	dir := t.TempDir()
	for home, addr := range map[string]string{"tcp": "tcp://127.0.0.1:1", "off": "off", "default/n1": "", "x/n2": ""} {
		release, err := node.LockDir(filepath.Join(dir, home), node.LockInfo{API: addr})
		require.NoError(t, err)
		defer release()
	}
	socket := func(home string) string {
		p, err := node.HomePaths(filepath.Join(dir, home))
		require.NoError(t, err)
		return "unix:" + p.Socket
	}
	t.Setenv("P2PNODE_TESTNET_DIR", dir)
	t.Setenv("XDG_DATA_HOME", dir)
	t.Setenv("XDG_RUNTIME_DIR", "/r")
	for _, c := range []struct {
		cfg                       client.Config
		envAPI, envHome, envToken string
		addr, code                string
	}{
		{addr: "unix:/r/p2pnode/api.sock"},
		{envHome: dir, addr: socket("")},
		{envHome: dir, envAPI: "unix:/a", addr: "unix:/a"},
		{cfg: client.Config{Home: dir + "/tcp"}, envAPI: "unix:/a", addr: "tcp://127.0.0.1:1"},
		{cfg: client.Config{Node: "n1", Home: dir}, addr: socket("default/n1")},
		{cfg: client.Config{Node: "x/n2"}, addr: socket("x/n2")},
		{cfg: client.Config{API: "unix:/b", Node: "n1"}, addr: "unix:/b"},
		{cfg: client.Config{Home: dir + "/off"}, code: node.CodeAPINotRunning},
		{cfg: client.Config{Node: "n9"}, code: node.CodeUnknownTestnet},
		{cfg: client.Config{Node: "../n1"}, code: node.CodeBadUsage},
		{cfg: client.Config{API: "api.sock"}, code: node.CodeBadUsage},
		{envToken: dir + "/missing", code: node.CodeBadUsage},
		{envToken: "doc.go", code: node.CodeBadUsage}, // more than one line
	} {
		t.Setenv("P2PNODE_API", c.envAPI)
		t.Setenv("P2PNODE_HOME", c.envHome)
		t.Setenv("P2PNODE_TOKEN_FILE", c.envToken)
		light, err := client.NewClient(c.cfg)
		require.Equal(t, c.code, client.Code(err), "%+v", c)
		if c.code == "" {
			_, err = light.Get(t.Context(), "a")
			require.ErrorContains(t, err, c.addr, "the error names the address that was tried")
		}
	}
}

func TestLightClientFailsWithoutANode(t *testing.T) {
	t.Parallel()
	c, err := client.NewClient(client.Config{Home: t.TempDir()})
	require.NoError(t, err)
	_, err = c.Get(t.Context(), "a")
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.ErrorContains(t, err, "p2pnode run")
	codes := []string{client.Code(err)}
	for _, err := range c.Watch(t.Context(), "") {
		codes = append(codes, client.Code(err))
	}
	require.Equal(t, []string{node.CodeAPINotRunning, node.CodeAPINotRunning}, codes)
}
