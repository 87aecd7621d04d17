package board

// This file assigns the cells of an exec job.

import (
	"cmp"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

const (
	// programGrace is the time in which a worker that has the program is expected to join a job, or to lease its next cell (guess).
	programGrace = 2 * time.Second
	// maxProgramWindow bounds the open cells that one assignment examines (guess).
	maxProgramWindow = 2048
)

// programView is the part of a view that only exec jobs have.
type programView struct {
	now     time.Time
	losses  counter  // of failed runs, including those of workers that are dead
	suspect RangeSet // cells that leases show to have been on a worker that may have died
	failed  RangeSet // cells that are given up, unless a run that is under way completes them

	silent map[nonce.ID]RangeSet // the cells that workers which are not live may still be running
}

// runner is the part of a member that only exec jobs use.
type runner struct {
	queued  RangeSet // leased cells that it has not started
	ready   bool     // it is about to lease a cell: it is neither busy nor has it been idle for long
	failing bool     // it has stepped back
	passive bool     // it has no journal and leaves the open cells alone, perhaps because it counts failures differently
	risk    int      // 0 if it has finished a cell, 2 if it has only failed, and otherwise 1
}

// lookAtProgram is look for an exec job. The participants are the live workers whose status says that they take part.
func (j *job) lookAtProgram(self nonce.ID, workers []nonce.Worker, now time.Time) view {
	v := view{j: j, program: &programView{now: now, silent: make(map[nonce.ID]RangeSet)}}
	live, fresh := make(map[nonce.ID]bool, len(workers)), now.Sub(j.first) <= programGrace
	for _, w := range workers {
		if live[w.ID] {
			continue
		}
		live[w.ID] = true
		r, m := j.workers[w.ID], member{id: w.ID, seed: j.seed(w.ID)}
		if r == nil {
			r = &record{}
		}
		lease, since := &r.lease.Program, now.Sub(r.moved)
		if lease.Round == j.round {
			m.lease, m.queued, m.failing = r.lease.Cells.Subtract(j.done), lease.Queued, lease.Failing
		}
		overdue := !m.lease.Empty() && since > leasePatience*(lease.Timeout+Cadence(len(workers)))
		joined := r.hasStatus && (r.status.Journal || j.round == 0)
		if j.excluded(w.ID) != "" || w.ID != self && (overdue || !joined && !fresh) {
			continue
		}
		m.ready = m.lease.Empty() && (fresh || since <= programGrace)
		m.passive = w.ID != self && !r.status.Journal && !m.ready && m.lease.Empty()
		if r.done.Empty() {
			m.risk = 1 + int(min(r.failedRuns, 1))
		}
		v.participants = append(v.participants, m)
		v.leased = v.leased.Union(m.lease)
	}
	slices.SortFunc(v.participants, func(a, b member) int { return a.id.Compare(b.id) })
	if j.over() == 0 {
		v.countLosses(live)
	}
	return v
}

// finished reports whether worker w has reported cell as done.
func (j *job) finished(w nonce.ID, cell uint64) bool {
	return j.workers[w] != nil && j.workers[w].done.Contains(cell)
}

// handicap ranks m for a cell; lower is better. Workers that have stepped back come last. After a failed run, so do those on which the
// cell has failed, and then those that have not shown that the program works for them.
func (v view) handicap(m *member, cell Cell) (n int) {
	const risks = 3
	if m.failing {
		n = risks * (nonce.MaxAttempts + maxLosses + 1)
	}
	if cell.Losses > 0 {
		n += risks*v.j.failures(m.id, cell.Index) + m.risk
	}
	return n
}

// rivals counts the participants that come before one worker for a cell.
type rivals struct {
	missing int // runs that the cell needs besides those under way
	better  int // members with a lower handicap
	before  int // members with the same handicap and a higher rendezvous hash
	ready   int // those of before that are about to lease a cell
}

func (v view) rivals(me *member, cell Cell) rivals {
	c, votes, leased := cell.Index, v.j.agreed.votes(cell.Index), v.leased.Contains(cell.Index)
	r, mine, score := rivals{missing: v.j.program().Verify - votes}, v.handicap(me, cell), mix(me.seed, c)
	for i := range v.participants {
		m := &v.participants[i]
		switch theirs := v.handicap(m, cell); {
		case m == me, m.passive, votes > 0 && v.j.finished(m.id, c):
		case leased && m.lease.Contains(c):
			r.missing--
		case theirs < mine:
			r.better++
		case theirs == mine && mix(m.seed, c) > score:
			if r.before++; m.ready {
				r.ready++
			}
		}
	}
	return r
}

// assignRuns is Assign for an exec job. Each open cell belongs to as many of its best candidates as it needs. Self gets its own cells,
// lowest first, and then borrows from equally good workers that are not about to lease a cell, highest first. A cell that has failed
// therefore waits for a better worker, however busy that is. A worker that has stepped back may also borrow cells without a failed run,
// to find out whether it has recovered, and prefers those.
func (v view) assignRuns(self nonce.ID, most int) []Cell {
	i := slices.IndexFunc(v.participants, func(m member) bool { return m.id == self })
	if i < 0 || v.j.isList() && v.j.list() == nil {
		return nil
	}
	me, window := &v.participants[i], min(2*MaxLease*len(v.participants), maxProgramWindow)
	var own []Cell
	borrowed := make([][]Cell, len(v.participants)) // by the number of rivals, so that borrowers choose different cells
	for c := range v.openTo(self).Values() {
		if window == 0 || len(own) >= most && !me.failing {
			break
		}
		if v.pausing(c) {
			continue
		}
		cell := v.programCell(c)
		switch r := v.rivals(me, cell); {
		case r.missing <= 0:
			continue
		case r.better+r.before < r.missing:
			own = append(own, cell)
		case r.better+r.ready < r.missing, me.failing && cell.Losses == 0 && r.better > 0:
			cell.Borrowed = true
			borrowed[r.before] = append(borrowed[r.before], cell)
		}
		window--
	}
	for _, cells := range borrowed {
		slices.Reverse(cells)
		own = append(own, cells...)
	}
	if me.failing {
		slices.SortStableFunc(own, func(a, b Cell) int { return cmp.Compare(a.Losses, b.Losses) })
	}
	return own[:min(len(own), most)]
}

// openTo returns the cells that are neither done nor failed, and that w neither holds nor has reported.
func (v view) openTo(w nonce.ID) RangeSet {
	open := NewRangeSet(allCells(v.j.cells)).Subtract(v.j.done).Subtract(v.program.failed)
	if r := v.j.workers[w]; r != nil {
		return open.Subtract(r.lease.Cells).Subtract(r.done)
	}
	return open
}

func (v view) programCell(c uint64) Cell {
	f := v.j.agreed.failures[c]
	return Cell{
		Index: c, Range: v.j.cells.At(c), Losses: v.program.losses.of(c), attempts: len(v.program.losses),
		Suspect: v.program.suspect.Contains(c) || f != nil && f.latest.Died,
	}
}

// surplusRuns is Surrender for an exec job: self gives up a cell if the workers that precede it can complete the cell without it. It also
// gives up a queued cell that has meanwhile failed elsewhere.
func (v view) surplusRuns(self nonce.ID) (cells []uint64) {
	lease := v.j.workers[self].lease
	me := member{id: self, seed: v.j.seed(self), queued: lease.Program.Queued, failing: lease.Program.Failing}
	for c := range lease.Cells.Values() {
		missing := v.j.program().Verify - v.j.agreed.votes(c)
		for _, m := range v.participants {
			if v.contests(m, self, c) && !v.j.finished(m.id, c) && m.keeps(me, c) {
				missing--
			}
		}
		if missing <= 0 || v.j.done.Contains(c) || me.queued.Contains(c) && (v.pausing(c) || v.program.failed.Contains(c)) {
			cells = append(cells, c)
		}
	}
	return cells
}

// keeps reports whether m keeps a cell that other has leased too.
func (m member) keeps(other member, cell uint64) bool {
	switch {
	case m.queued.Contains(cell) != other.queued.Contains(cell):
		return other.queued.Contains(cell)
	case m.failing != other.failing:
		return other.failing
	}
	return m.before(other, cell)
}

// Demand returns how many cells of the running exec job id self could still lease, and how many other workers take part in the job and
// have not stepped back.
func (b *Board) Demand(id nonce.JobID, self nonce.ID, workers []nonce.Worker, now time.Time) (open uint64, others int) {
	v := b.jobs[id].look(self, workers, now)
	for _, m := range v.participants {
		if m.id != self && !m.failing && !m.passive {
			others++
		}
	}
	return v.openTo(self).Subtract(v.leased).Len(), others
}

// describeProgram adds to p what is particular to an exec job.
func (v view) describeProgram(p *nonce.Progress) {
	j, failed := v.j, v.failed()
	f, by := v.mainFailure(failed)
	p.Exec = nonce.ProgramProgress{
		Program: *j.program(), Disputed: int(j.disputes().Len()), Error: f.Cause, ErrorBy: by, ExitStatus: f.ExitStatus,
		Stderr: f.Stderr, Sealed: f.Sealed,
		FailedCells: failed.Len(), Round: max(j.round, j.outcome.round), Room: j.def.Room,
	}
	p.Duplicates = numbersIn(j.cells, j.agreed.reports[p.Exec.Verify])
	p.Outvoted = j.outvotedWorkers()
	if p.State != nonce.Running {
		p.Exec.Split = j.split()
		return
	}
	p.Running = v.runsUnderWay()
	p.Exec.Retrying = v.retrying().Len()
	for _, m := range v.participants {
		if r := j.workers[m.id]; r != nil && r.hasStatus {
			p.Exec.Ready++
		}
	}
}

// runsUnderWay returns the cells that the participants have started, in order.
func (v view) runsUnderWay() (runs []nonce.Output) {
	items := v.j.list()
	for _, m := range v.participants {
		for c := range m.lease.Subtract(m.queued).Values() {
			run := nonce.Output{Range: v.j.cells.At(c), State: nonce.Running, Worker: m.id}
			if items != nil {
				run.Item = items[c]
			}
			runs = append(runs, run)
		}
	}
	slices.SortStableFunc(runs, func(a, b nonce.Output) int { return cmp.Compare(a.Range.Start, b.Range.Start) })
	return runs
}
