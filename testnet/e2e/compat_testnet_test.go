package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet"
)

func TestCompatTestnetOfTheLatestRelease(t *testing.T) {
	t.Parallel()
	o := real(t)
	old := func(args ...string) {
		cmd := command(t.Context(), latestBinary(t), append([]string{"testnet"}, args...)...)
		cmd.Env = testnet.Environment("P2PNODE_TESTNET_DIR=" + o.Dir)
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, string(out))
	}
	old("up", "-n", "3")
	r, err := testnet.Status(t.Context(), o)
	require.NoError(t, err)
	require.Equal(t, testnet.StateUp, r.Nodes[2].State)

	killed, err := testnet.Kill(t.Context(), o, "n3")
	require.NoError(t, err)
	require.Equal(t, testnet.StateKilled, killed.State)
	old("kill", "n1")
	old("kill", "n2")
	r, err = testnet.Up(t.Context(), o, 3)
	require.NoError(t, err)
	require.Equal(t, killed.ID, r.Nodes[2].ID)
	old("kill", "n3")
	old("restart", "n1")
	old("pause", "n1")
	stopped, _, err := testnet.Down(t.Context(), o)
	require.NoError(t, err)
	require.Equal(t, 2, stopped)
	requireNoProcess(t, o)
}
