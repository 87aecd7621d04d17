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

// reportToReaders makes this the budget of a follower. It then neither evicts owners nor stops requesting new ones, so that all state
// that does not fit is recorded as lacking.
func (m *memoryBudget) reportToReaders() { m.exceeded = make(chan struct{}) }

func (m *memoryBudget) ofFollower() bool { return m.exceeded != nil }

// updateExceeded closes or replaces m.exceeded after a change of the lacking copies.
func (m *memoryBudget) updateExceeded() {
	select {
	case <-m.exceeded:
		if len(m.lacking) == 0 {
			m.exceeded = make(chan struct{})
		}
	default:
		if m.ofFollower() && len(m.lacking) > 0 {
			close(m.exceeded)
		}
	}
}

// checkExceeded returns ErrMemoryFull if exceeded, a value of memoryBudget.exceeded, is closed.
func (r *Replica) checkExceeded(exceeded <-chan struct{}) error {
	select {
	case <-exceeded:
		return r.memoryFull()
	default:
		return nil
	}
}
