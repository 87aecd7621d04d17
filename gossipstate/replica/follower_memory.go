// This file tells the readers of a follower that the state exceeds its memory budget. A member reports that through Room and to the
// writers, but a follower has only its readers.

package replica

import (
	"errors"
	"fmt"
)

// ErrMemoryFull means that a Follower lacks state because it does not fit into Config.MaxMemory.
var ErrMemoryFull = errors.New("the state exceeds the follower's memory budget")

func (r *Replica) memoryFull() error {
	return fmt.Errorf("%w of %d MiB: raise Config.MaxMemory to the nodes' state.max_memory", ErrMemoryFull, r.cfg.MaxMemory>>20)
}

// updateExceeded closes or replaces t.exceeded.
func (t *loop) updateExceeded() {
	switch closed := t.r.checkExceeded(t.exceeded) != nil; {
	case closed == t.view.Memory.Exceeded():
	case closed:
		t.exceeded = make(chan struct{})
	default:
		close(t.exceeded)
	}
}

// checkExceeded returns ErrMemoryFull if exceeded, a value of loop.exceeded, is closed.
func (r *Replica) checkExceeded(exceeded <-chan struct{}) error {
	select {
	case <-exceeded:
		return r.memoryFull()
	default:
		return nil
	}
}
