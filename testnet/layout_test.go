package testnet

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
)

func requireCode(t *testing.T, err error, code string, exit int) {
	t.Helper()
	var e *node.Error
	require.ErrorAs(t, err, &e)
	require.Equal(t, code, e.Code, err)
	require.Equal(t, exit, node.ExitCode(err))
}

func TestBadNamesAreUsageErrors(t *testing.T) {
	for _, name := range []string{"A", "a_b", "a b", "../x", "a/b", ".", "ü", "a\n", strings.Repeat("a", 25)} {
		o := Options{Name: name, Dir: t.TempDir(), Binary: os.Args[0]}
		_, err := Up(t.Context(), o, 1)
		requireCode(t, err, node.CodeBadUsage, node.ExitUsage)
		require.ErrorContains(t, err, "is not a valid testnet name")
		_, _, err = Down(t.Context(), o)
		requireCode(t, err, node.CodeBadUsage, node.ExitUsage)
		_, err = Status(t.Context(), o)
		requireCode(t, err, node.CodeBadUsage, node.ExitUsage)
	}
	for _, name := range []string{"a", "0", "-", strings.Repeat("a", 24)} {
		_, err := Options{Name: name, Dir: t.TempDir()}.Layout()
		require.NoError(t, err)
	}
}

func TestBadSizesAreUsageErrors(t *testing.T) {
	for _, n := range []int{-1, 0, maxNodes + 1} {
		_, err := Up(t.Context(), Options{Dir: t.TempDir(), Binary: os.Args[0]}, n)
		requireCode(t, err, node.CodeBadUsage, node.ExitUsage)
	}
}

func TestRootDirectoryComesFromHomeOrEnvironment(t *testing.T) {
	t.Setenv("HOME", "/home/x")
	t.Setenv("P2PNODE_TESTNET_DIR", "")
	l, err := Options{}.Layout()
	require.NoError(t, err)
	require.Equal(t, "/home/x/.p2pnode-testnet/default", l.Dir)

	t.Setenv("P2PNODE_TESTNET_DIR", "/var/tmp/nets")
	l, err = Options{Name: "b"}.Layout()
	require.NoError(t, err)
	require.Equal(t, "/var/tmp/nets/b", l.Dir)
	require.Equal(t, "testnet-b", l.Network())

	l, err = Options{Dir: "here"}.Layout()
	require.NoError(t, err)
	require.True(t, filepath.IsAbs(l.Dir))
}

func TestUnusableDirectoryIsReportedWithAHint(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	o := Options{Dir: file, Binary: "/no/such/program"}
	_, up := Up(t.Context(), o, 1)
	_, _, down := Down(t.Context(), o)
	_, status := Status(t.Context(), o)
	for _, err := range []error{up, down, status} {
		requireCode(t, err, node.CodeStoreUnreadable, node.ExitResource)
		require.ErrorContains(t, err, file)
		var e *node.Error
		require.ErrorAs(t, err, &e)
		require.Contains(t, e.Hint, "P2PNODE_TESTNET_DIR")
	}
}

func TestDirectoryWithForeignFilesIsNotRemoved(t *testing.T) {
	for name, files := range map[string][]string{
		"documents":                 {"README.md"},
		"homes that a user made":    {"n1/identity.key"},
		"a file beside a testnet's": {"testnet.json", "n1/log", "notes"},
	} {
		t.Run(name, func(t *testing.T) {
			o := Options{Dir: t.TempDir(), Binary: "/no/such/program"}
			dir := filepath.Join(o.Dir, DefaultName)
			for _, file := range files {
				require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, file)), 0o700))
				require.NoError(t, os.WriteFile(filepath.Join(dir, file), nil, 0o600))
			}
			_, up := Up(t.Context(), o, 1)
			_, _, down := Down(t.Context(), o)
			for _, err := range []error{up, down} {
				requireCode(t, err, node.CodeBadUsage, node.ExitUsage)
				require.ErrorContains(t, err, dir+" contains ")
			}
			for _, file := range files {
				require.FileExists(t, filepath.Join(dir, file))
			}
		})
	}
}

func TestCommandsRemoveOnlyTheDirectoryAndTheLockThatTheyMade(t *testing.T) {
	home, elsewhere := t.TempDir(), t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("P2PNODE_TESTNET_DIR", "")
	root := filepath.Join(home, ".p2pnode-testnet")
	down := func(o Options) {
		_, _, err := Down(t.Context(), o)
		require.NoError(t, err)
	}
	down(Options{})
	require.NoDirExists(t, root)

	down(Options{Dir: elsewhere})
	require.DirExists(t, elsewhere)

	require.NoError(t, os.Symlink(elsewhere, root))
	require.NoError(t, writeFile(filepath.Join(root, "yarn.lock"), []byte("not ours")))
	down(Options{Name: "yarn"})
	require.FileExists(t, filepath.Join(root, "yarn.lock"))
}

func TestNodesDoNotInheritP2PNODEVariables(t *testing.T) {
	t.Setenv("P2PNODE_NETWORK_NAME", "production")
	t.Setenv("P2PNODE_HOME", "/precious")
	t.Setenv("OTHER", "kept")
	env := Environment("P2PNODE_HOME=/mine")
	require.Contains(t, env, "OTHER=kept")
	var ours []string
	for _, e := range env {
		if strings.HasPrefix(e, "P2PNODE_") {
			ours = append(ours, e)
		}
	}
	require.Equal(t, []string{"P2PNODE_HOME=/mine"}, ours)
}

func TestUnknownTestnetOrNodeIsNotFound(t *testing.T) {
	o := Options{Dir: t.TempDir(), Binary: os.Args[0]}
	l, err := o.Layout()
	require.NoError(t, err)
	_, err = Status(t.Context(), o)
	requireCode(t, err, node.CodeUnknownTestnet, node.ExitNotFound)

	require.NoError(t, os.MkdirAll(l.Home("n1"), 0o700))
	require.NoError(t, l.Save(Plan{Nodes: []PlannedNode{{Name: "n1", Port: 20001}}}))
	for _, name := range []string{"n2", "", "..", "N1"} {
		_, err = Kill(t.Context(), o, name)
		requireCode(t, err, node.CodeUnknownTestnet, node.ExitNotFound)
		_, err = Restart(t.Context(), o, name)
		requireCode(t, err, node.CodeUnknownTestnet, node.ExitNotFound)
		require.Error(t, Logs(t.Context(), o, name, nil))
		requireCode(t, Exec(o, name, []string{"true"}), node.CodeUnknownTestnet, node.ExitNotFound)
	}
	requireCode(t, Exec(o, "n1", nil), node.CodeBadUsage, node.ExitUsage)
	requireCode(t, Exec(o, "n1", []string{"no-such-program"}), node.CodeNotFound, node.ExitNotFound)
}

func TestLocateFindsANodeByName(t *testing.T) {
	o := Options{Dir: t.TempDir()}
	for _, name := range []string{DefaultName, "b"} {
		l, err := Options{Name: name, Dir: o.Dir}.Layout()
		require.NoError(t, err)
		require.NoError(t, os.MkdirAll(l.Dir, 0o700))
		require.NoError(t, l.Save(Plan{Nodes: []PlannedNode{{Name: "n1"}}}))
	}
	home, api, err := Locate(o, "n1")
	require.NoError(t, err)
	require.Equal(t, filepath.Join(o.Dir, "default", "n1"), home)
	require.Equal(t, "unix:"+filepath.Join(home, "api.sock"), api)
	home, _, err = Locate(o, "b/n1")
	require.NoError(t, err)
	require.Equal(t, filepath.Join(o.Dir, "b", "n1"), home)
	for _, ref := range []string{"n2", "c/n1", "b/", "/n1", "../b/n1"} {
		_, _, err = Locate(o, ref)
		require.Error(t, err, ref)
	}
}

func TestPortsOfOtherTestnetsCountAsTaken(t *testing.T) {
	root := t.TempDir()
	for name, port := range map[string]int{"a": 20001, "b": 20002} {
		l := Layout{Root: root, Dir: filepath.Join(root, name)}
		require.NoError(t, os.MkdirAll(l.Dir, 0o700))
		require.NoError(t, l.Save(Plan{Nodes: []PlannedNode{{Name: "n1", Port: port}}}))
	}
	require.NoError(t, os.MkdirAll(filepath.Join(root, "broken"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(root, "broken", "testnet.json"), []byte("{"), 0o600))
	taken, err := Layout{Root: root, Dir: filepath.Join(root, "a")}.takenPorts()
	require.NoError(t, err)
	require.Equal(t, map[int]bool{20002: true}, taken)
}
