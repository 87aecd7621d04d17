package e2e

// This file covers the directories former-network-*, which release 0.7 began to make. The fixture is an open network of three
// voters. They held formerValues and the records first and second, and a consumer on n1 had read the first. Then all three
// were started once for the network typo, where n1 wrote app/typo and the record typo.

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

var formerFixtures = filepath.Join(fixtureDir("0.7"), "former")

// formerValues are the keys that were set aside.
var formerValues = map[string]string{"app/n1": "kept", "app/n2": "kept", "app/n3": "kept"}

func TestMakeFixturesOfFormerNetwork(t *testing.T) {
	if *updateFixtures != "0.7" {
		t.Skip("run it with -update-fixtures 0.7")
	}
	n := upRelease(t, "0.7", len(founders), len(founders))
	ctx := n.within(5 * soon)
	for _, name := range founders {
		n.cli(name, "state", "set", "app/"+name, "kept", "--wait", "all")
	}
	require.Equal(t, 1, n.commit(ctx, "n1", "first"))
	require.Contains(t, n.consumeRecord("n1"), "first")
	require.Equal(t, 2, n.commit(ctx, "n2", "second"))
	n.keepToken()
	for _, name := range founders {
		n.terminate(name)
	}

	n.startTogether(founders, "--network", "typo")
	require.Empty(t, n.appValues("n1"))
	n.cli("n1", "state", "set", "app/typo", "1", "--wait", "all")
	require.Equal(t, 1, n.commit(ctx, "n1", "typo"))
	for _, name := range founders {
		n.terminate(name)
	}
	n.pack(formerFixtures, founders...)
}

// requireFormerState checks that the running voters have all that was set aside.
func (n voterNet) requireFormerState() {
	n.t.Helper()
	ctx := n.within(5 * soon)
	for _, name := range founders {
		require.Equal(n.t, formerValues, n.appValues(name))
	}
	require.Equal(n.t, 3, n.commit(ctx, "n3", "third"))
	require.Contains(n.t, n.consumeRecord("n1"), "second")
	n.requireHigherToken()
}

func TestCompatFixtureOfFormerNetworkWorksAsADataDirectory(t *testing.T) {
	t.Parallel()
	n := openPacked(t, formerFixtures, len(founders))
	for _, name := range founders {
		home, moved := n.l.Home(name), filepath.Join(t.TempDir(), name)
		require.NoError(t, os.Rename(home, moved))
		former, err := filepath.Glob(filepath.Join(moved, "former-network-*"))
		require.NoError(t, err)
		require.Len(t, former, 1)
		require.NoError(t, os.Rename(former[0], home))
		copyFiles(t, moved, home, []string{"config.toml"})
		if name == "n1" {
			copyFiles(t, moved, home, []string{"fencing-token"})
		}
	}
	n.startTogether(founders)
	n.requireFormerState()
}

func TestCompatFixtureOfFormerNetworkKeepsTheLaterNetworkToo(t *testing.T) {
	t.Parallel()
	n := openPacked(t, formerFixtures, len(founders))
	n.startTogether(founders, "--network", "typo")
	require.Equal(t, map[string]string{"app/typo": "1"}, n.appValues("n1"))
	require.Equal(t, 2, n.commit(n.within(soon), "n1", "next"))
}

func TestCompatFixtureOfFormerNetworkIsTakenBack(t *testing.T) {
	t.Parallel()
	n := openPacked(t, formerFixtures, len(founders))
	n.startTogether(founders)
	n.requireFormerState()
}
