package lab

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPartitionBlocksTrafficBetweenSides(t *testing.T) {
	l := public(t, 4)
	left, err := l.AddNAT(Cone, 2)
	require.NoError(t, err)
	echo(t, l, 0)
	conns := map[int]func(time.Duration) int{}
	for _, i := range []int{1, 2, 3, left, left + 1} {
		conn := socket(t, l, i, "0.0.0.0:0")
		conns[i] = func(patience time.Duration) int { return answers(t, conn, l.Addr(0), 1, patience) }
	}
	require.Error(t, l.Partition([]int{0, left}, []int{left + 1}), "they are behind one NAT")
	require.NoError(t, l.Partition([]int{0, 1}, []int{2, left}))
	require.Equal(t, 1, conns[1](surely))
	require.Zero(t, conns[2](patience))
	require.Equal(t, 1, conns[3](surely), "it is on no side")
	require.Zero(t, conns[left](patience))
	require.Zero(t, conns[left+1](patience), "its NAT is on the other side")
	require.NoError(t, l.Partition())
	for i := range conns {
		require.Equal(t, 1, conns[i](surely))
	}
}

func TestDelayAppliesInBothDirections(t *testing.T) {
	l := behind(t, Cone)
	echo(t, l, 0)
	near, far := socket(t, l, 1, "0.0.0.0:0"), socket(t, l, 2, "0.0.0.0:0")
	const delay = 50 * time.Millisecond
	require.NoError(t, l.Delay(0, delay))
	require.NoError(t, l.Delay(2, delay))
	began := time.Now()
	require.Equal(t, 20, answers(t, near, l.Addr(0), 20, surely))
	require.GreaterOrEqual(t, time.Since(began), 2*delay)
	began = time.Now()
	require.Equal(t, 20, answers(t, far, l.Addr(0), 20, surely))
	require.GreaterOrEqual(t, time.Since(began), 4*delay)
	// Other faults still apply to a link with a delay.
	require.NoError(t, l.Partition([]int{0}, []int{1}))
	require.Zero(t, answers(t, near, l.Addr(0), 1, patience))
	require.Equal(t, 1, answers(t, far, l.Addr(0), 1, surely))
	require.NoError(t, l.Partition())
	require.NoError(t, l.Silence(0))
	require.Zero(t, answers(t, near, l.Addr(0), 1, patience))
	require.NoError(t, l.Restore(0))
	require.Equal(t, 1, answers(t, near, l.Addr(0), 1, surely))
}

func TestLimitSlowsALinkUntilItIsRestored(t *testing.T) {
	l := public(t, 2)
	echo(t, l, 0)
	conn := socket(t, l, 1, "0.0.0.0:0")
	const rate, burst, packets, header = 64_000, 4 << 10, 200, 42
	require.NoError(t, l.Limit(1, rate))
	began := time.Now()
	for range packets {
		require.Equal(t, 1, answers(t, conn, l.Addr(0), 1, surely))
	}
	require.Greater(t, time.Since(began), (packets*header-burst)*8*time.Second/rate)
	require.NoError(t, l.Restore(1))
	require.Error(t, l.hosts[1].run("", "tc", "qdisc", "del", "dev", "eth0", "root"), "no limit is left to remove")
}
