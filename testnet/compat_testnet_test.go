package testnet

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

// The nodes that release 0.6 starts do not lock their pid files.
func TestCompatTestnetOfAnOlderRelease(t *testing.T) {
	t.Parallel()
	o := real(t)
	old := func(args ...string) {
		cmd := command(t.Context(), testbin.Release(t, "0.6"), append([]string{"testnet"}, args...)...)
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
	old("pause", "n2")
	stopped, _, err := Down(t.Context(), o)
	require.NoError(t, err)
	require.Equal(t, 2, stopped)
	requireNoProcess(t, o)
}
