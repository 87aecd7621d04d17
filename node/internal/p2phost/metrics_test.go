package p2phost

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/internal/feature"
)

func TestRefusedConnectionsAreCountedUnderTheirReason(t *testing.T) {
	var refused Refusals
	refused.Connections.Add(1)
	var counted feature.Metrics
	refused.Metrics(t.Context(), &counted)
	for _, one := range counted {
		want := 0.0
		if one.Labels["reason"] == "connections" {
			want = 1
		}
		require.Equal(t, want, one.Value, one.Labels)
	}
}
