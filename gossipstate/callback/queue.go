// This file decouples the writing of output from the code that produces it.

package callback

import (
	"sync"
	"time"
)

const (
	// MaxQueued is how many writes wait in a Queue. Guess: the libraries' debug log of a second, and about 1 MiB.
	MaxQueued = 4096
	// FlushTimeout is how long Queue.Flush waits. Guess.
	FlushTimeout = time.Second
)

// Queue runs writes to an output that may stall, such as a pipe that nobody reads, in order and in a goroutine that exists only
// while there are any. It drops the writes beyond MaxQueued. The zero value is ready to use, and safe for concurrent use.
type Queue struct {
	// Resumed is called with the number of dropped writes when the output has caught up. It may be nil. Set it before the first write.
	Resumed func(dropped uint64)

	mu       sync.Mutex
	waiting  []func()
	drained  chan struct{} // closed when the goroutine ends; nil if there is none
	progress time.Time     // when the current write began
	dropped  uint64
	reported uint64 // the part of dropped that Resumed has got
}

// add queues a write. It never blocks.
func (q *Queue) add(write func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == MaxQueued {
		q.dropped++
		return
	}
	q.waiting = append(q.waiting, write)
	if q.drained == nil {
		q.drained, q.progress = make(chan struct{}), time.Now()
		go q.drain()
	}
}

func (q *Queue) drain() {
	for write := q.next(); write != nil; write = q.next() {
		write()
	}
}

// next returns the next write, or nil if the goroutine must end.
func (q *Queue) next() (write func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.progress = time.Now()
	switch unreported := q.dropped - q.reported; {
	case len(q.waiting) > 0:
		write, q.waiting[0], q.waiting = q.waiting[0], nil, q.waiting[1:]
		return write
	case unreported > 0 && q.Resumed != nil:
		q.reported = q.dropped
		return func() { q.Resumed(unreported) }
	}
	close(q.drained)
	q.waiting, q.drained = nil, nil
	return nil
}

// Dropped returns the number of writes that have found the queue full.
func (q *Queue) Dropped() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dropped
}

// Flush waits until the queue is empty, for at most FlushTimeout. It does not wait for an output that has already stalled that long.
func (q *Queue) Flush() {
	q.mu.Lock()
	drained, stalled := q.drained, time.Since(q.progress) >= FlushTimeout
	q.mu.Unlock()
	if drained == nil || stalled {
		return
	}
	select {
	case <-drained:
	case <-time.After(FlushTimeout):
	}
}
