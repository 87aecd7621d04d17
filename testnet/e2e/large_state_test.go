package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUpPassesSettingsToItsNodes(t *testing.T) {
	t.Parallel()
	o := real(t)
	o.Config = "state.max_memory = 48\n"
	n := upWith(t, o, 1)
	status, err := n.client("n1").Status(n.within(soon))
	require.NoError(t, err)
	require.EqualValues(t, 48<<20, status.Memory.LimitBytes)
}
