package conns

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	longest  = Backoff{First: time.Second, Most: time.Minute, Int64N: func(n int64) int64 { return n - 1 }}
	shortest = Backoff{First: time.Second, Most: time.Minute, Int64N: func(int64) int64 { return 0 }}
)

func TestDelayDoublesUpToItsBound(t *testing.T) {
	for n, want := range map[int]time.Duration{1: time.Second, 2: 2 * time.Second, 6: 32 * time.Second, 7: time.Minute, 1000: time.Minute} {
		require.Equal(t, want, longest.Delay(n), n)
		require.Equal(t, want/2, shortest.Delay(n), n)
	}
}

func TestOnlyASteadyConnectionEndsTheBackoff(t *testing.T) {
	var s Schedule
	now := time.Unix(1, 0)
	require.Equal(t, time.Second, s.Failed(longest))
	require.Equal(t, 2*time.Second, s.Failed(longest))

	require.Equal(t, time.Second, s.Lost(longest, now), "it closed the connection before that was noticed")
	s.Connected(now)
	require.Equal(t, 2*time.Second, s.Lost(longest, now.Add(Steady-1)))
	require.Equal(t, time.Second, s.Failed(longest), "the peer has been reached since the earlier failures")

	s.Connected(now)
	s.Connected(now.Add(Steady - 1))
	require.Zero(t, s.Lost(longest, now.Add(Steady)))
	require.Zero(t, s)
}
