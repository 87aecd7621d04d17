// This file holds the triggers that wait for a member handler.

package handler

import (
	"context"
	"slices"
	"sync"

	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

// maxWaiting bounds a queue (guess).
const maxWaiting = 256

// queue is a bounded FIFO queue with one reader.
type queue struct {
	wake chan struct{} // has capacity 1

	mu      sync.Mutex
	waiting []trigger
}

// push appends t, and reports whether that dropped the oldest trigger.
func (q *queue) push(t trigger) (dropped bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if dropped = len(q.waiting) == maxWaiting; dropped {
		q.waiting = slices.Delete(q.waiting, 0, 1)
	}
	q.waiting = append(q.waiting, t)
	wait.Signal(q.wake)
	return dropped
}

// pop removes the oldest trigger. It waits for one, and returns false if ctx ends first.
func (q *queue) pop(ctx context.Context) (trigger, bool) {
	for q.len() == 0 {
		select {
		case <-q.wake:
		case <-ctx.Done():
			return trigger{}, false
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	t := q.waiting[0]
	q.waiting = slices.Delete(q.waiting, 0, 1)
	return t, true
}

func (q *queue) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting)
}
