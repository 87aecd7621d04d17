package nonce

// This file assigns the cells of an exec job, and decides which of them have failed.

import (
	"cmp"
	"slices"
	"time"
)

const (
	// MaxFailedCells is the number of failed cells at which an exec job fails as a whole, since its program is probably broken (guess).
	MaxFailedCells = 256

	// programGrace is the time in which a worker that has the program is expected to join a job, or to lease its next cell (guess).
	programGrace = 2 * time.Second
)

// ProgramProgress is the part of Progress that only exec jobs have.
type ProgramProgress struct {
	Program
	Ready    int    // live workers that have the program and accept the job; 0 once the job has ended
	Disputed int    // cells for which workers have reported different results
	Error    string // why a run failed, preferably that of a failed cell; "" if none has
	ErrorBy  ID     // the worker that reported Error
}

// programView is the part of a view that only exec jobs have.
type programView struct {
	losses  counter     // of failed runs, including those of workers that are dead
	failed  RangeSet    // cells that are given up, unless a run that is under way completes them
	stalled map[ID]bool // the crew members that are not about to lease a cell
}

// lookAtProgram is look for an exec job. The crew are the live workers whose status says that they take part.
func (j *job) lookAtProgram(self ID, workers []Worker, now time.Time) view {
	p := &programView{losses: make(counter, maxLosses), stalled: make(map[ID]bool)}
	v := view{j: j, program: p}
	live := make(map[ID]bool, len(workers))
	for _, w := range workers {
		if live[w.ID] {
			continue
		}
		live[w.ID] = true
		r, m := j.workers[w.ID], member{id: w.ID, seed: j.seed(w.ID)}
		if r == nil {
			r = &record{}
		}
		m.lease = r.lease.Cells.Subtract(j.done)
		fresh, since := now.Sub(j.first) <= programGrace, now.Sub(r.moved)
		overdue := !m.lease.Empty() && since > leasePatience*(r.lease.Program.Timeout+Cadence(len(workers)))
		if j.excluded(w.ID) != "" || w.ID != self && (overdue || !r.hasStatus && !fresh) {
			continue
		}
		p.stalled[w.ID] = !m.lease.Empty() || !fresh && since > programGrace
		v.crew = append(v.crew, m)
		v.leased = v.leased.Union(m.lease)
	}
	slices.SortFunc(v.crew, func(a, b member) int { return a.id.Compare(b.id) })
	if j.over() != 0 {
		return v
	}
	for w, r := range j.workers {
		for _, set := range r.lease.Program.Failures {
			p.losses.add(set)
		}
		if !live[w] {
			p.losses.add(r.lease.Cells)
		}
	}
	var unresolved []Range
	for c := range j.agreed.disputed {
		if !slices.ContainsFunc(v.crew, func(m member) bool { return !j.finished(m.id, c) }) {
			unresolved = append(unresolved, Range{Start: c, End: c + 1})
		}
	}
	p.failed = p.losses[maxLosses-1].Union(NewRangeSet(unresolved...)).Subtract(j.done)
	return v
}

// finished reports whether worker w has reported cell as done.
func (j *job) finished(w ID, cell uint64) bool {
	return j.workers[w] != nil && j.workers[w].done.Contains(cell)
}

// failures returns how often the run of cell has failed on worker w.
func (j *job) failures(w ID, cell uint64) int {
	if r := j.workers[w]; r != nil {
		return counter(r.lease.Program.Failures[:]).of(cell)
	}
	return 0
}

// failedRuns returns the lowest MaxFailedCells of the failed cells of an exec job.
func (v view) failedRuns() RangeSet {
	var cells []Range
	for c := range v.program.failed.Subtract(v.leased).Values() {
		if cells = append(cells, Range{Start: c, End: c + 1}); len(cells) == MaxFailedCells {
			break
		}
	}
	return NewRangeSet(cells...)
}

// broken reports whether so many cells of an exec job have failed that the others are not tried.
func (v view) broken(failed RangeSet) bool { return v.program != nil && failed.Len() >= MaxFailedCells }

// candidates returns the crew members that could still run cell, in the order in which they should, and the number of runs that the cell
// needs besides those under way. Workers on which the cell has failed come last.
func (v view) candidates(cell uint64) (ranked []member, missing int) {
	missing = v.j.program().Verify - v.j.agreed.votes(cell)
	for _, m := range v.crew {
		switch {
		case v.j.finished(m.id, cell):
		case m.lease.Contains(cell):
			missing--
		default:
			ranked = append(ranked, m)
		}
	}
	slices.SortStableFunc(ranked, func(a, b member) int {
		return cmp.Or(cmp.Compare(v.j.failures(a.id, cell), v.j.failures(b.id, cell)), cmp.Compare(mix(b.seed, cell), mix(a.seed, cell)))
	})
	return ranked, min(max(missing, 0), len(ranked))
}

// assignRuns is Assign for an exec job. Each of the lowest open cells goes to as many of its candidates as it needs. Self then gets the
// cells that wait for a stalled worker and for which it is the first candidate that is not stalled, highest first.
func (v view) assignRuns(self ID, most int) []Cell {
	var own, help []Cell
	size := windowPerWorker * len(v.crew)
	stalled := func(m member) bool { return v.program.stalled[m.id] && m.id != self }
	for c := range NewRangeSet(v.j.cells.run()).Subtract(v.j.done).Subtract(v.program.failed).Subtract(v.leasedBy(self)).Values() {
		if size--; size < 0 || len(own) >= most {
			break
		}
		ranked, missing := v.candidates(c)
		chosen, others := ranked[:missing], slices.DeleteFunc(slices.Clone(ranked[missing:]), stalled)
		cell := Cell{Index: c, Range: v.j.cells.At(c), Losses: v.program.losses.of(c)}
		replaceable := func(m member) bool { return stalled(m) && v.j.failures(self, c) <= v.j.failures(m.id, c) }
		switch {
		case slices.ContainsFunc(chosen, func(m member) bool { return m.id == self }):
			own = append(own, cell)
		case len(others) > 0 && others[0].id == self && slices.ContainsFunc(chosen, replaceable):
			help = append(help, cell)
		}
	}
	slices.Reverse(help)
	own = append(own, help...)
	return own[:min(len(own), most)]
}

func (v view) leasedBy(w ID) RangeSet {
	if r := v.j.workers[w]; r != nil {
		return r.lease.Cells
	}
	return RangeSet{}
}

// surplusRuns is Surrender for an exec job: self gives up a cell if the workers that precede it can complete the cell without it.
func (v view) surplusRuns(self ID) (cells []uint64) {
	me := member{id: self, seed: v.j.seed(self)}
	for c := range v.leasedBy(self).Values() {
		missing := v.j.program().Verify - v.j.agreed.votes(c)
		for _, m := range v.crew {
			if m.id != self && m.lease.Contains(c) && !v.j.finished(m.id, c) && m.before(me, c) {
				missing--
			}
		}
		if missing <= 0 {
			cells = append(cells, c)
		}
	}
	return cells
}

// LastAttempt reports whether one more failed run would make the cell fail.
func (c Cell) LastAttempt() bool { return c.Losses >= maxLosses-1 }

// describeProgram adds to p what is particular to an exec job.
func (v view) describeProgram(p *Progress) {
	j := v.j
	p.Exec = ProgramProgress{Program: *j.program(), Disputed: len(j.agreed.disputed)}
	p.Duplicates = j.cells.Numbers(j.agreed.reports[p.Exec.Verify])
	for _, m := range v.crew {
		if r := j.workers[m.id]; r != nil && r.hasStatus && p.State == Running {
			p.Exec.Ready++
		}
	}
	if j.over() == Failed {
		p.Exec.Error, p.Exec.ErrorBy = j.outcome.err, j.outcome.errBy
		return
	}
	failed := v.program.failed
	for _, w := range j.ids() {
		l := j.workers[w].lease.Program
		involved := !failed.Subtract(l.Failures[0]).Equal(failed)
		if l.Error != "" && (p.Exec.Error == "" || involved) {
			p.Exec.Error, p.Exec.ErrorBy = l.Error, w
		}
	}
}
