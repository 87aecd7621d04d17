package e2e

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/testkit/need"
)

// macOS has no /proc. Only the program's own path remains here, which macOS provides by other means.
func TestTestnetWorksWithoutProc(t *testing.T) {
	t.Parallel()
	o := real(t)
	isolated := []string{"--map-current-user", "--keep-caps", "--mount", "sh", "-ec"}
	if err := exec.Command("unshare", append(isolated, "mount -t tmpfs none /proc")...).Run(); err != nil {
		need.Missing(t, "needs a mount namespace: %v", err)
	}
	const script = `
		mount -t tmpfs none /proc
		mkdir /proc/self
		ln -s "$0" /proc/self/exe
		"$0" testnet up -n 2 --timeout 2m
		"$0" testnet kill n2
		"$0" testnet restart n2 --timeout 2m
		"$0" testnet pause n2
		"$0" testnet status
		"$0" testnet down`
	cmd := command(t.Context(), "unshare", append(isolated, script, o.Binary)...)
	cmd.Env = testnet.Environment("P2PNODE_TESTNET_DIR=" + o.Dir)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, string(out))
	require.Contains(t, string(out), "faults: paused n2")
	requireNoProcess(t, o)
}

// A second container sees the testnet's directory, and has other programs under the pids in its files.
func TestDownInAnotherPIDNamespaceSignalsNoStranger(t *testing.T) {
	t.Parallel()
	o := real(t)
	container := []string{"--map-current-user", "--keep-caps", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-ec"}
	if err := exec.Command("unshare", append(container, "true")...).Run(); err != nil {
		need.Missing(t, "needs a PID namespace: %v", err)
	}
	run := func(script string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "unshare", append(container, script, o.Binary)...)
		cmd.Env = testnet.Environment("P2PNODE_TESTNET_DIR=" + o.Dir)
		return cmd
	}
	first := run(`"$0" testnet up -n 2 --timeout 2m --quiet; echo up; exec sleep 600`)
	started, err := first.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, first.Start())
	t.Cleanup(func() { _ = first.Wait() }) // the end of the test kills it
	_, err = started.Read(make([]byte, 1))
	require.NoError(t, err)

	out, err := run(`
		for i in $(seq 200); do sleep 600 & strangers="$strangers $!"; done
		if "$0" testnet kill n1 || "$0" testnet pause n2; then exit 1; fi
		"$0" testnet down
		for pid in $strangers; do grep -q '^State:.[RSD]' "/proc/$pid/status"; done`).CombinedOutput()
	require.NoError(t, err, string(out))
	require.Contains(t, string(out), "may be another program")
	require.Contains(t, string(out), "stopped 2 nodes")
	requireNoProcess(t, o)
}
