package nat

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyUnansweredConnectionsAreStalled(t *testing.T) {
	var p progress
	require.False(t, p.stalled(10, 10))
	for range 10 * stallChecks {
		require.False(t, p.stalled(10, 11), "an idle connection whose last packet was an acknowledgement")
	}
	require.False(t, p.stalled(11, 20))
	for range stallChecks - 1 {
		require.False(t, p.stalled(11, 100), "a short outage")
	}
	require.True(t, p.stalled(11, 100))
	require.False(t, p.stalled(12, 100))
}
