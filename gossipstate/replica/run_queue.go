// This file measures how long this process's goroutines wait for a CPU.

package replica

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"
)

// runQueueWait returns how long the calling goroutine waits in the Go scheduler's global run queue.
//
// Goroutines that a packet or the end of a system call has woken wait in that queue too, so this is the delay of each step of
// receiving a beat or a rumor. Timers do not show it, because the goroutine of a timer runs next. Measured in a burst of writes: timers
// were 3 ms late while this wait was 600 ms.
func runQueueWait() time.Duration {
	began := time.Now()
	runtime.Gosched()
	return time.Since(began)
}

// runQueueMeter samples runQueueWait without making the loop wait. Only the loop may use it.
type runQueueMeter struct {
	began   time.Time    // of the newest sample
	running atomic.Bool  // that sample has not ended
	latest  atomic.Int64 // result of the last sample that has ended
}

// sample returns the newest result, or the age of the running sample if that is more. It starts a new sample unless one is running.
func (m *runQueueMeter) sample(tasks *tasks, now time.Time) time.Duration {
	if m.running.Swap(true) {
		return max(time.Duration(m.latest.Load()), now.Sub(m.began))
	}
	wait := time.Duration(m.latest.Load())
	m.began = now
	tasks.spawn(func(context.Context) {
		m.latest.Store(int64(runQueueWait()))
		m.running.Store(false)
	})
	return wait
}
