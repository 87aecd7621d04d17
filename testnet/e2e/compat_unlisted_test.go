package e2e

// This file covers what release 0.9 began to store: network.secret, grants, and the digest fields that tell a fork from a rewrite.
// The fixture is a network without authorities:
//
//   - n1 and n2 were started with different passphrases and have pooled them, so each member has two secrets.
//   - n1 has granted n4, which has never run.
//   - n3 has written app/tie on two branches of its history, and has merged them.

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

var (
	unlistedFixtures    = filepath.Join(fixtureDir("0.9"), "unlisted")
	unlistedPassphrases = []string{"the passphrase of the first site", "the passphrase of the second site"}
)

func TestMakeFixturesOfUnlistedNetwork(t *testing.T) {
	if *updateFixtures != "0.9" {
		t.Skip("run it with -update-fixtures 0.9")
	}
	n, p := planNet(t, 4)
	n = n.using(testbin.Release(t, "0.9"))
	for i, pn := range p.Nodes {
		p.Nodes[i].ID = strings.TrimSpace(n.cli(pn.Name, "init", "--quiet", "--profile", "local"))
	}
	require.NoError(t, n.l.Save(p))
	for i, passphrase := range unlistedPassphrases {
		config := filepath.Join(n.l.Home(p.Nodes[i].Name), "config.toml")
		require.NoError(t, writeFile(config, []byte("network.secret = '"+passphrase+"'\n")))
	}
	n.startTogether(founders)
	n.cli("n1", "access", "grant", p.Nodes[3].ID)
	n.cli("n3", "state", "set", "app/tie", "common", "--wait", "2")

	n.terminate("n3")
	disk := t.TempDir()
	copyFiles(t, n.l.Home("n3"), disk, []string{"state.db"})
	_, err := testnet.Restart(t.Context(), n.o, "n3")
	require.NoError(t, err)
	n.cli("n3", "state", "set", "app/tie", "of the lost branch", "--wait", "2")
	for _, name := range founders {
		n.terminate(name)
	}
	copyFiles(t, disk, n.l.Home("n3"), []string{"state.db"})
	n.startTogether([]string{"n3"})
	n.set("n3", "app/tie", "of the restored branch")
	n.terminate("n3")
	n.startTogether(founders)
	n.sees(n.within(soon), "n3", "app/tie", "of the lost branch")
	n.cli("n3", "state", "set", "app/after", "the merge", "--wait", "2")
	for _, name := range founders {
		n.terminate(name)
	}
	n.pack(unlistedFixtures, "n1", "n2", "n3", "n4")
}

// requireUnlistedSecrets fails unless the data directory has the secrets of both passphrases.
func requireUnlistedSecrets(t *testing.T, home string) {
	t.Helper()
	stored, err := os.ReadFile(filepath.Join(home, "network.secret"))
	require.NoError(t, err)
	for _, passphrase := range unlistedPassphrases {
		secret, err := gate.ParseSecret(passphrase)
		require.NoError(t, err)
		require.Contains(t, strings.Fields(string(stored)), secret.Encode())
	}
}

func TestCompatFixtureOfUnlistedNetworkHasEveryRecord(t *testing.T) {
	home, granted := t.TempDir(), t.TempDir()
	unpack(t, unlistedFixtures, "n3", home)
	unpack(t, unlistedFixtures, "n4", granted)
	requireUnlistedSecrets(t, home)
	require.Contains(t, storedRecords(t, home), "grant/"+fixtureID(t, granted).String())

	st, _, err := store.Open(filepath.Join(home, "state.db"), time.Now())
	require.NoError(t, err)
	defer st.Close()
	var rewritten wire.Version
	require.NoError(t, st.Load("main", func(c store.Copy) error {
		d, err := wire.UnmarshalDigest(c.Signed.Digest)
		rewritten = max(rewritten, d.Rewritten)
		return err
	}))
	require.Greater(t, rewritten, wire.Version(1), "no digest records the merge")
}

func TestCompatFixtureOfUnlistedNetworkKeepsItsSecretsGrantAndMerge(t *testing.T) {
	t.Parallel()
	n := openPacked(t, unlistedFixtures, 4)
	n.startTogether(founders)
	p, err := n.l.Load()
	require.NoError(t, err)
	require.Contains(t, n.cli("n1", "access", "ls", "--json"), p.Nodes[3].ID)

	n.startWithFlags(p.Nodes[3], "--bootstrap", p.Nodes[0].DialAddress())
	n.agree(n.within(soon))
	for _, name := range n.names() {
		require.Equal(t, map[string]string{"app/tie": "of the lost branch", "app/after": "the merge"}, n.appValues(name), name)
		requireUnlistedSecrets(t, n.l.Home(name))
	}
}
