package liveness

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTheLastSpareNeighbourIsKeptLongest(t *testing.T) {
	var s Surplus
	now, rng := time.Unix(1, 0), rand.New(rand.NewPCG(1, 2))
	after := func(d time.Duration, spare int) bool {
		now = now.Add(d)
		return s.Due(spare, now, rng)
	}
	require.False(t, after(0, 1))
	require.False(t, after(LastSparePause-1, 1))
	require.True(t, after(0, 2), "a second one does not wait for the pause of the first")

	require.False(t, after(0, 1))
	require.False(t, after(time.Hour, 0))
	require.False(t, after(time.Hour, 1), "the pause begins anew")
	require.True(t, after(2*LastSparePause, 1))
}
