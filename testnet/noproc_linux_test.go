package testnet

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

// macOS has no /proc. Only the program's own path remains here, which macOS provides by other means.
func TestTestnetWorksWithoutProc(t *testing.T) {
	t.Parallel()
	o := real(t)
	isolated := []string{"--map-current-user", "--keep-caps", "--mount", "sh", "-ec"}
	if err := exec.Command("unshare", append(isolated, "mount -t tmpfs none /proc")...).Run(); err != nil {
		t.Skip("needs a mount namespace:", err)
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
	cmd.Env = environment("P2PNODE_TESTNET_DIR=" + o.Dir)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, string(out))
	require.Contains(t, string(out), "faults: paused n2")
	requireNoProcess(t, o)
}
