package worker

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyALongSearchIsDividedAmongManyWorkers(t *testing.T) {
	const rate = 20e6
	require.Equal(t, 3, workersWorthUsing(1e7, 3, rate))
	require.Equal(t, 5, workersWorthUsing(1e7, 200, rate))
	require.Equal(t, 200, workersWorthUsing(1<<32, 200, rate))
}
