package testnet

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

func TestCompatReleasesRefuseOnlyAMarkedStore(t *testing.T) {
	t.Parallel()
	testbin.Release(t, "0.1") // skips before the node starts
	n := up(t, 1)
	runs := func(binary string, keys int) {
		t.Helper()
		_, err := Restart(t.Context(), n.using(binary).o, "n1")
		require.NoError(t, err)
		require.Len(t, n.appValues("n1"), keys)
	}
	n.set("n1", "app/small", "v")
	runs(testbin.Release(t, "0.1"), 1)
	runs(currentBinary(t), 1)

	for i := range 20 {
		n.set("n1", fmt.Sprint("app/", i), strings.Repeat("x", 60_000))
	}
	n.kill("n1")
	out, err := exec.CommandContext(n.within(soon), testbin.Release(t, "0.1"), "run", "--home", n.l.home("n1"), "--profile", "local").CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "written by a newer version")

	out, err = exec.CommandContext(n.within(soon), currentBinary(t), "--home", n.l.home("n1"), "state", "allow-rollback").CombinedOutput()
	require.NoError(t, err, string(out))
	runs(testbin.Release(t, "0.2"), 21)
}

func TestCompatReleasesRefuseAStoreWithAnUnappliedLog(t *testing.T) {
	t.Parallel()
	n := up(t, 1)
	n.set("n1", "app/color", "teal")
	n.kill("n1")
	for _, version := range testbin.Runnable("0.1") {
		if version == "0.5" { // which introduced the format
			break
		}
		release := testbin.Release(t, version) // building it must not use up the deadline
		out, err := command(n.within(soon), release, "run", "--home", n.l.home("n1"), "--profile", "local").CombinedOutput()
		require.Error(t, err, version)
		require.Contains(t, string(out), "data format 4, written by a newer version", version)
	}
	downgrades := []string{currentBinary(t)}
	for _, version := range slices.Backward(testbin.Runnable("0.3")) {
		downgrades = append(downgrades, testbin.Release(t, version))
	}
	for _, binary := range downgrades {
		_, err := Restart(t.Context(), n.using(binary).o, "n1")
		require.NoError(t, err)
		require.Equal(t, map[string]string{"app/color": "teal"}, n.appValues("n1"))
	}
}

func TestCompatReleaseAcceptsTheConfigOfInit(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	out, err := command(t.Context(), currentBinary(t), "--home", home, "init", "--profile", "local").CombinedOutput()
	require.NoError(t, err, string(out))
	out, err = command(t.Context(), testbin.Release(t, testbin.Runnable("0.2")[0]), "--home", home, "config", "show").CombinedOutput()
	require.NoError(t, err, string(out))
}
