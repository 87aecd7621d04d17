package api_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/consensus"
)

// Reading from the zero cursor reports no gap, so a stored consumer must not keep it.
func TestAReplayingLogConsumerHasAFixedStart(t *testing.T) {
	t.Parallel()
	n, _ := onlyVoter(t)
	start, err := n.Consensus().Head(t.Context())
	require.NoError(t, err)
	for pending, name := range []string{"empty-log", "one-record", "two-records"} {
		consumer, err := n.LogConsumers().Create(t.Context(), name, true)
		require.NoError(t, err)
		require.Equal(t, start, consumer.Cursor, "with %d records", pending)
		_, err = n.Consensus().Append(t.Context(), "entry", nil, consensus.AppendOptions{})
		require.NoError(t, err)
	}

	file := filepath.Join(n.Info().Home, "consumers", "total.order", "from-0.2")
	require.NoError(t, os.WriteFile(file, []byte(consensus.Cursor{}.String()), 0o600))
	consumer, err := n.LogConsumers().Get("from-0.2")
	require.NoError(t, err)
	require.Equal(t, start, consumer.Cursor)
}
