//go:build race

package bubble

import "runtime"

// Raced reports whether the race detector is enabled, which makes tests about ten times slower.
const Raced = true

// Bubbles crash under the race detector unless only one processor is used. A goroutine in a bubble that finds a timer due runs it
// itself, under the bubble's single race context, which is not safe for concurrent use (golang/go issue 78156). Measured with go 1.26.8
// and 8 goroutines receiving from time.After(0): 6 of 6 runs crashed, in runtime.(*timer).maybeRunChan or inside the detector, and none
// of 6 with one processor. Races are still found, because the detector checks the ordering of accesses rather than their timing.
func init() { runtime.GOMAXPROCS(1) }
