package e2e

// This file packs whole data directories into fixtures. Each is a zip file named after its node.

import (
	"archive/zip"
	"bytes"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/faultnet"
	"github.com/p2pnode/p2pnode/testnet"
)

// notPacked are the files of one run, and peers.json: other programs may be listening on the ports that it names.
var notPacked = []string{"log", pidFile, "LOCK", "api.sock", faultnet.File, "peers.json"}

// pack writes the data directories of stopped nodes to the fixtures in dir.
func (n testNet) pack(dir string, names ...string) {
	n.t.Helper()
	require.NoError(n.t, os.MkdirAll(dir, 0o755))
	for _, name := range names {
		var packed bytes.Buffer
		archive, home := zip.NewWriter(&packed), os.DirFS(n.l.Home(name))
		require.NoError(n.t, fs.WalkDir(home, ".", func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || slices.Contains(notPacked, d.Name()) {
				return err
			}
			data, err := fs.ReadFile(home, path)
			require.NoError(n.t, err)
			require.False(n.t, bytes.Contains(data, []byte(n.l.Root)), "%s has a path of this machine", path)
			w, err := archive.Create(path)
			require.NoError(n.t, err)
			_, err = w.Write(data)
			return err
		}))
		require.NoError(n.t, archive.Close())
		require.NoError(n.t, os.WriteFile(filepath.Join(dir, name+".zip"), packed.Bytes(), 0o644))
	}
}

// unpack writes the named node's fixture in dir to home, with the modes that a node requires.
func unpack(t testing.TB, dir, name, home string) {
	t.Helper()
	archive, err := zip.OpenReader(filepath.Join(dir, name+".zip"))
	require.NoError(t, err)
	defer archive.Close()
	for _, file := range archive.File {
		data, err := fs.ReadFile(archive, file.Name)
		require.NoError(t, err)
		path := filepath.Join(home, file.Name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, data, 0o600))
	}
}

// openPacked returns a testnet whose nodes have the fixtures in dir, and starts none of them.
func openPacked(t *testing.T, dir string, nodes int) voterNet {
	t.Helper()
	planned, p := planNet(t, nodes)
	n := voterNet{planned, map[string]*api.Client{}}
	for i, pn := range p.Nodes {
		unpack(t, dir, pn.Name, n.l.Home(pn.Name))
		p.Nodes[i].ID = fixtureID(t, n.l.Home(pn.Name)).String()
		client, err := api.NewClient("unix:" + n.l.Socket(pn.Name))
		require.NoError(t, err)
		t.Cleanup(client.Close)
		n.clients[pn.Name] = client
	}
	require.NoError(t, n.l.Save(p))
	return n
}

// startTogether starts the named nodes with each other as bootstrap peers, and waits until they are ready. A voter is not
// ready alone.
func (n testNet) startTogether(names []string, flags ...string) {
	n.t.Helper()
	p, err := n.l.Load()
	require.NoError(n.t, err)
	nodes := slices.DeleteFunc(p.Nodes, func(pn testnet.PlannedNode) bool { return !slices.Contains(names, pn.Name) })
	var children []*testnet.Child
	for _, pn := range nodes {
		var peers []string
		for _, other := range nodes {
			if other != pn {
				peers = append(peers, other.DialAddress())
			}
		}
		c, err := n.l.SpawnBy((*exec.Cmd).Start, pn, peers, append(pn.LoopbackFlags(), flags...)...)
		require.NoError(n.t, err)
		children = append(children, c)
	}
	for _, c := range children {
		_, err := c.Ready(n.within(soon))
		require.NoError(n.t, err)
	}
}
