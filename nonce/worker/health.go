package worker

// This file decides when a worker steps back from an exec job because its runs keep failing.

import (
	"time"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// Both are guesses.
const (
	failingStreak = 3           // failed runs in a row after which a worker first steps back
	maxProbePause = time.Minute // between the runs of a worker that has stepped back
)

// health is the recent history of one job's runs on this node.
type health struct {
	succeeded bool
	streak    int       // failed runs since the last success
	recovered int       // the longest streak that a success has ended
	since     time.Time // when the worker stepped back; zero if it has not
	latest    time.Time // of the latest failed run
}

func (h *health) failing() bool { return !h.since.IsZero() }

func (h *health) succeed() { *h = health{succeeded: true, recovered: max(h.recovered, h.streak)} }

// fail records a failed run. Bad input must not look like a broken worker, so a streak must be twice as long as any from which the worker
// has recovered, and a cell that has failed before does not count against a worker that has had a success.
func (h *health) fail(cell board.Cell, now time.Time) {
	if h.latest = now; h.failing() || cell.Losses > 0 && h.succeeded {
		return
	}
	if h.streak++; h.streak >= max(failingStreak, 2*h.recovered) {
		h.since = now
	}
}

// steppedBack reports whether the worker runs only single cells, with pauses. It does while enough others can do the job. If they fail
// too, it waits for the outage to end for as long as a cell would, up to maxProbePause. Then it goes on, so that a hopeless job ends.
func (h *health) steppedBack(p nonce.Program, others int, now time.Time) bool {
	if !h.failing() {
		return false
	}
	var patience time.Duration
	for n := 1; n < p.AttemptLimit() && patience < maxProbePause; n++ {
		patience += p.Pause(n)
	}
	return others >= p.Verify || now.Sub(h.since) < min(patience, maxProbePause)
}

// nextProbe returns when a worker that has stepped back may run a cell again. The pauses grow by half each time.
func (h *health) nextProbe() time.Time {
	return h.latest.Add(min(max(h.latest.Sub(h.since)/2, time.Second), maxProbePause))
}
