package board

// This file holds the failure policy of exec jobs: when a cell may run again, when it is given up, and why.

import (
	"cmp"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

// The failure policy. All are guesses.
const (

	// MaxFailedCells is the number of failed cells at which an exec job with a range fails as a whole, since its program is probably
	// broken. A list always runs to its end.
	MaxFailedCells = 256
)

// LastAttempt reports whether one more failed run would make the cell fail.
func (c Cell) LastAttempt() bool { return c.Losses >= cmp.Or(c.attempts, maxLosses)-1 }

// cellFailures are the failed runs of one cell that journals list.
type cellFailures struct {
	workers  []nonce.ID // one for each run, up to the limit of attempts
	latest   nonce.Failure
	latestBy nonce.ID
	took     time.Duration // of latest
	at       time.Time     // when latest arrived
}

// countFailures adds the failed runs in a page of worker w's journal, beginning with the first unread one, to the agreement.
func (j *job) countFailures(w nonce.ID, page *journalPage) {
	a := &j.agreed
	levels := make([][]nonce.Range, len(a.losses))
	for i := page.read; i < len(page.runs); i++ {
		run := page.runs[i]
		if !run.failed() || run.Cell >= j.cells.Count() {
			continue
		}
		f := cmp.Or(a.failures[run.Cell], &cellFailures{})
		if !page.seen[i].Before(f.at) {
			f.latest, f.latestBy, f.took, f.at = run.Failure, w, run.Took, page.seen[i]
		}
		if n := len(f.workers); n < len(levels) {
			levels[n], f.workers = append(levels[n], nonce.Range{Start: run.Cell, End: run.Cell + 1}), append(f.workers, w)
		}
		if run.Failure.NoRoom {
			a.noRoom = a.noRoom.Union(Single(run.Cell))
		}
		if a.latest == nil || !f.at.Before(a.latest.at) {
			a.latest = f
		}
		a.failures[run.Cell], a.failureBytes = f, a.failureBytes+run.size()
		j.workers[w].failedRuns++
	}
	for n, cells := range levels {
		a.losses[n] = a.losses[n].Union(NewRangeSet(cells...))
	}
}

// leaseFailures returns the failures of a worker without a journal, as in release 0.2. Other workers repeat theirs in the lease only
// for such readers.
func (j *job) leaseFailures(r *record) counter {
	if r.lease.Program.Journal || j.round > 0 {
		return nil
	}
	return r.lease.Program.Failures[:]
}

// failures returns how often the run of cell has failed on worker w.
func (j *job) failures(w nonce.ID, cell uint64) (n int) {
	if f := j.agreed.failures[cell]; f != nil {
		for _, other := range f.workers {
			if other == w {
				n++
			}
		}
	}
	if r := j.workers[w]; r != nil {
		n += j.leaseFailures(r).of(cell)
	}
	return n
}

// countLosses fills in the failed runs and the failed cells of a running job. Workers without a journal repeat a cell without a pause, so
// all their failures of a cell count as one, provided that the submitter and another worker follow the policy.
func (v view) countLosses(live map[nonce.ID]bool) {
	j, p := v.j, v.program
	p.losses = slices.Clone(j.agreed.losses)
	unpaused := make(counter, maxLosses)
	if j.def.Room > 0 && slices.ContainsFunc(v.participants, func(m member) bool { return j.workers[m.id] != nil && j.workers[m.id].status.Journal }) {
		unpaused = unpaused[:1]
	}
	for w, r := range j.workers {
		for _, set := range j.leaseFailures(r) {
			unpaused.add(set)
		}
		if p.suspect = p.suspect.Union(r.lease.Lost); !live[w] && r.lease.Program.Round == j.round {
			p.losses.add(r.lease.begun())
			p.suspect = p.suspect.Union(r.lease.Cells)
			if j.mayStillRun(w, p.now) {
				p.silent[w] = r.lease.Cells
			}
		}
	}
	for _, set := range unpaused {
		p.losses.add(set)
	}
	p.suspect = p.suspect.Union(unpaused[0])
	var unresolved []nonce.Range
	for c := range j.agreed.disputed {
		if !slices.ContainsFunc(v.participants, func(m member) bool { return !j.finished(m.id, c) }) {
			unresolved = append(unresolved, nonce.Range{Start: c, End: c + 1})
		}
	}
	p.failed = p.losses[len(p.losses)-1].Union(NewRangeSet(unresolved...)).Union(j.agreed.noRoom).Subtract(j.done)
}

// pausing reports whether cell waits for its next attempt. There is no pause after the death of a worker.
func (v view) pausing(cell uint64) bool {
	f := v.j.agreed.failures[cell]
	return f != nil && !f.latest.Died && v.program.now.Sub(f.at) < v.j.program().Pause(len(f.workers))
}

// retrying returns the cells that have a failed run and attempts left.
func (v view) retrying() RangeSet {
	return v.j.agreed.losses[0].Subtract(v.j.done).Subtract(v.program.failed)
}

// backingOff reports whether a job in which no worker holds a cell waits because of failed runs.
func (v view) backingOff() bool {
	if v.program == nil || len(v.participants) == 0 {
		return false
	}
	untried := NewRangeSet(allCells(v.j.cells)).Subtract(v.j.done).Subtract(v.program.failed).Subtract(v.retrying())
	return untried.Empty() || !slices.ContainsFunc(v.participants, func(m member) bool { return !m.failing })
}

// failedRuns returns the failed cells of an exec job; of a range, only the lowest MaxFailedCells.
func (v view) failedRuns() RangeSet {
	failed := v.program.failed.Subtract(v.leased)
	for _, cells := range v.program.silent {
		failed = failed.Subtract(cells)
	}
	if v.j.isList() {
		return failed
	}
	return failed.lowest(MaxFailedCells)
}

// broken reports whether an exec job ends although some cells have not been tried.
func (v view) broken(failed RangeSet) bool {
	return v.program != nil && (!v.j.isList() && failed.Len() >= MaxFailedCells || !v.j.agreed.noRoom.intersect(failed).Empty())
}

// whyFailed returns the latest failure of a cell that has one, and the worker that reported it, if any.
func (v view) whyFailed(cell uint64) (nonce.Failure, nonce.ID) {
	j := v.j
	if f := cmp.Or(j.outcome.failures[cell], j.agreed.failures[cell]); f != nil {
		return f.latest, f.latestBy
	}
	if _, disputed := j.agreed.disputed[cell]; disputed {
		return nonce.Failure{Cause: "workers reported different results, and no other worker can decide between them"}, nonce.ID{}
	}
	for _, w := range j.ids() {
		if r := j.workers[w]; j.leaseFailures(r).of(cell) > 0 && r.lease.Program.Error != "" {
			return nonce.Failure{Cause: r.lease.Program.Error}, w
		}
	}
	return WorkerDied(), nonce.ID{}
}

// withFailure returns o with the latest failed run of cell.
func (v view) withFailure(o nonce.Output, cell uint64) nonce.Output {
	o.Failure, o.Worker = v.whyFailed(cell)
	if f := cmp.Or(v.j.outcome.failures[cell], v.j.agreed.failures[cell]); f != nil {
		o.Took = f.took
	}
	return o
}

// mainFailure returns the failure that Progress shows: the one that ended the job, that of the lowest failed cell, or the latest.
func (v view) mainFailure(failed RangeSet) (nonce.Failure, nonce.ID) {
	j := v.j
	for _, set := range []RangeSet{j.outcome.noRoom.Union(j.agreed.noRoom).intersect(failed), failed} {
		if !set.Empty() {
			return v.whyFailed(set.runs[0].Start)
		}
	}
	if f := j.agreed.latest; f != nil {
		return f.latest, f.latestBy
	}
	for _, w := range j.ids() {
		if r := j.workers[w]; j.leaseFailures(r) != nil && r.lease.Program.Error != "" {
			return nonce.Failure{Cause: r.lease.Program.Error}, w
		}
	}
	return nonce.Failure{}, nonce.ID{}
}
