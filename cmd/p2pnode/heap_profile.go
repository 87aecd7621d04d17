package main

import (
	"os"
	"runtime"
	"runtime/metrics"
	"strings"
)

// profileFrom is the live heap, in bytes, from which allocations are sampled for the heap profile. A smaller heap is no fault, and its
// profile would have fewer than 100 samples. The profiler never frees its tables, which take 2 MiB in a node that has been busy (measured).
const profileFrom = besideState

// postponeHeapProfile stops the heap profiler until the heap is large, unless the user has set its rate.
func postponeHeapProfile() {
	if strings.Contains(os.Getenv("GODEBUG"), "memprofilerate=") {
		return
	}
	rate := runtime.MemProfileRate
	runtime.MemProfileRate = 0
	onceHeapExceeds(profileFrom, func() { runtime.MemProfileRate = rate })
}

// onceHeapExceeds calls f after the first collection that leaves more than size live bytes.
func onceHeapExceeds(size uint64, f func()) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	if metrics.Read(live); live[0].Value.Uint64() > size {
		f()
		return
	}
	runtime.AddCleanup(new(*byte), func(f func()) { onceHeapExceeds(size, f) }, f)
}
