package main

import (
	"runtime"
	"runtime/metrics"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnceHeapExceedsWaitsForALargeHeapAndCallsOnce(t *testing.T) {
	const margin = 128 << 20
	runtime.GC()
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	var calls atomic.Int32
	onceHeapExceeds(live[0].Value.Uint64()+margin, func() { calls.Add(1) })
	runtime.GC()
	runtime.GC()
	require.Zero(t, calls.Load())

	large := make([]byte, 2*margin)
	require.Eventually(t, func() bool {
		runtime.GC()
		return calls.Load() > 0
	}, time.Minute, 10*time.Millisecond)
	runtime.GC()
	require.EqualValues(t, 1, calls.Load())
	runtime.KeepAlive(large)
}
