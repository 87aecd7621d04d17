package testnet

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCompatTestnetOfTheLatestRelease(t *testing.T) {
	t.Parallel()
	o := real(t)
	old := func(args ...string) {
		cmd := command(t.Context(), latestBinary(t), append([]string{"testnet"}, args...)...)
		cmd.Env = environment("P2PNODE_TESTNET_DIR=" + o.Dir)
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, string(out))
	}
	old("up", "-n", "3")
	r, err := Status(t.Context(), o)
	require.NoError(t, err)
	require.Equal(t, StateUp, r.Nodes[2].State)

	killed, err := Kill(t.Context(), o, "n3")
	require.NoError(t, err)
	require.Equal(t, StateKilled, killed.State)
	old("kill", "n1")
	old("kill", "n2")
	r, err = Up(t.Context(), o, 3)
	require.NoError(t, err)
	require.Equal(t, killed.ID, r.Nodes[2].ID)
	old("kill", "n3")
	old("restart", "n1")
	old("pause", "n1")
	stopped, _, err := Down(t.Context(), o)
	require.NoError(t, err)
	require.Equal(t, 2, stopped)
	requireNoProcess(t, o)
}
