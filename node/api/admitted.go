package api

// This file lets concurrent writes share the check that the network admits this node.

import (
	"sync/atomic"
	"time"
)

// admittedFor is how long concurrent writes rely on one check. Guess: short for a person, and many commits long.
const admittedFor = 50 * time.Millisecond

// admission remembers that the node was admitted. Asking the node takes until its current commit has ended, so writers that each asked
// would miss every other commit. The zero value is ready to use and safe for concurrent use.
type admission struct {
	writes  atomic.Int32              // in progress
	checked atomic.Pointer[time.Time] // when the node was last found admitted
}

// begin counts a write as in progress until end is called.
func (a *admission) begin() { a.writes.Add(1) }
func (a *admission) end()   { a.writes.Add(-1) }

// warning returns the result of check, which is nil for an admitted node. A write that is the only one in progress always checks.
func (a *admission) warning(now time.Time, check func() *Problem) *Problem {
	if at := a.checked.Load(); at != nil && a.writes.Load() > 1 && now.Sub(*at) < admittedFor {
		return nil
	}
	p := check()
	if p == nil {
		a.checked.Store(new(now))
	} else {
		a.checked.Store(nil)
	}
	return p
}
