package handler

import "time"

// SetShutdownWait sets how long a run whose program was terminated waits for the node to stop too. Call it before Run.
func (s *Set) SetShutdownWait(d time.Duration) {
	for _, h := range s.all() {
		h.shutdownWait = d
	}
}

// SetMaxInterruptions sets how many runs for one trigger may be interrupted. Call it before Run.
func (s *Set) SetMaxInterruptions(n int) {
	for _, h := range s.all() {
		h.interruptions = n
	}
}
