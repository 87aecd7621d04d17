package replication

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

func TestCountersOfAlertsStartAtZero(t *testing.T) {
	var m feature.Metrics
	countMetrics(&m, []replica.Count{{Name: replica.CountStoreFailed, Label: "own", N: 2}})
	values := map[string][]float64{}
	for _, metric := range m {
		values[metric.Name] = append(values[metric.Name], metric.Value)
	}
	require.Equal(t, []float64{2, 0}, values["p2pnode_storage_errors_total"])
	require.Equal(t, []float64{0}, values["p2pnode_state_dropped_total"])
}
