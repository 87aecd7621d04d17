package main

import (
	"runtime"
	"runtime/metrics"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestGrowthLeavesHeadroomOnlyToSmallHeaps(t *testing.T) {
	for live, percent := range map[uint64]int{0: 600, 8 << 20: 300, 24 << 20: 100, 48 << 20: 50, 4 << 30: 50} {
		require.Equal(t, percent, growthFor(live, live+startAllocations), "%d live bytes", live)
	}
}

func TestAStartingProcessGetsNoHeadroom(t *testing.T) {
	require.Equal(t, growth, growthFor(8<<20, 20<<20))
}

func TestGrowthFallsOnceTheHeapIsLarge(t *testing.T) {
	runtime.KeepAlive(make([]byte, startAllocations))
	runtime.GC()
	adjustGrowth()
	large := make([]byte, 2*headroom)
	require.Eventually(t, func() bool {
		runtime.GC()
		percent := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		metrics.Read(percent)
		return percent[0].Value.Uint64() == growth
	}, time.Minute, 10*time.Millisecond)
	runtime.KeepAlive(large)
}
