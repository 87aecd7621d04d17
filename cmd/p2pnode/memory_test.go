package main

import (
	"runtime"
	"runtime/metrics"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

func TestGCTargetLeavesHeadroomOnlyForSmallHeaps(t *testing.T) {
	for live, percent := range map[uint64]int{0: 600, 8 << 20: 300, 24 << 20: 100, 48 << 20: 50, 4 << 30: 50} {
		require.Equal(t, percent, growthFor(live, live+startAllocations, false), "%d live bytes", live)
	}
}

func TestAStartingProcessGetsHeadroomOnlyIfItIsBusy(t *testing.T) {
	for frames, percent := range map[uint64]int{busyPushes - 1: startGrowth, busyPushes: 300} {
		synctest.Test(t, func(t *testing.T) {
			var c collector
			sent := replica.Count{Name: replica.CountPush, Label: "sent"}
			c.watchStart(t.Context(), func() []replica.Count {
				sent.N += frames
				return []replica.Count{sent}
			})
			require.Equal(t, percent, growthFor(8<<20, 20<<20, c.busy.Load()))
		})
	}
}

func TestGCPercentFallsOnceTheHeapIsLarge(t *testing.T) {
	runtime.KeepAlive(make([]byte, startAllocations))
	runtime.GC()
	new(collector).followHeap()
	large := make([]byte, 2*headroom)
	require.Eventually(t, func() bool {
		runtime.GC()
		percent := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		metrics.Read(percent)
		return percent[0].Value.Uint64() == growth
	}, time.Minute, 10*time.Millisecond)
	runtime.KeepAlive(large)
}
