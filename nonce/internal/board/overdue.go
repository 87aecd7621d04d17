package board

// This file keeps a slow worker from holding up the end of a job. An idle worker repeats its cells, both go on, and
// the first report counts. A wrong estimate therefore only wastes work.

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

// All are guesses.
const (
	overdueFactor = 2                      // a lease is overdue after this multiple of its expected duration
	repeatStagger = 250 * time.Millisecond // between idle workers, so that each sees the lease of the one before it
	maxRepeats    = 2                      // of one cell at a time
)

// Overdue returns the cells of other workers that self should repeat if Assign gives it none, and when to ask again if
// nothing changes, or the zero time. cellTime is how long one cell takes on self. The caller must list the cells that
// it takes in Lease.Repeats.
func (b *Board) Overdue(
	id nonce.JobID, self nonce.ID, workers []nonce.Worker, now time.Time, cellTime time.Duration,
) (cells []Cell, next time.Time) {
	j := b.jobs[id]
	if j == nil || !j.allowsRepeats() {
		return nil, next
	}
	v := j.look(self, workers, now)
	for c := range v.leased.Values() {
		if !v.couldFinish(self, c) {
			continue
		}
		switch due, ok := v.repeatAt(self, c, cellTime); {
		case !ok:
		case now.Before(due):
			if next.IsZero() || due.Before(next) {
				next = due
			}
		default:
			cells = append(cells, v.repeatOf(c))
		}
	}
	return cells, next
}

// InLastCells reports whether workers hold all remaining cells of job id, and idle ones may repeat them.
func (b *Board) InLastCells(id nonce.JobID, workers []nonce.Worker, now time.Time) bool {
	j := b.jobs[id]
	return j != nil && j.allowsRepeats() && len(j.look(nonce.ID{}, workers, now).awaitedWorkers()) > 0
}

func (v view) repeatOf(c uint64) Cell {
	cell := Cell{Index: c, Range: v.j.cells.At(c)}
	if v.program != nil {
		cell = v.programCell(c)
	}
	cell.Repeat = true
	return cell
}

func (j *job) allowsRepeats() bool {
	switch {
	case !j.defined, j.over() != 0:
		return false
	case j.def.Attached: // its successor has better work
		return false
	case j.isList() && j.list() == nil:
		return false
	}
	return j.program() == nil || j.def.RepeatSlow
}

// couldFinish reports whether a further run of a leased cell on worker w would count, and is safe to try.
func (v view) couldFinish(w nonce.ID, cell uint64) bool {
	switch {
	case v.j.excluded(w) != "", v.j.finished(w, cell):
		return false
	case v.program == nil:
		return true
	case slices.ContainsFunc(v.participants, func(m member) bool { return m.queued.Contains(cell) }):
		return false // its worker starts or releases it soon
	case v.pausing(cell), v.program.failed.Contains(cell):
		return false
	}
	return !v.programCell(cell).Suspect
}

// repeatAt returns when self should repeat a leased cell: once all its workers are overdue, and the idle workers that
// come before self have had their turn. ok is false if self or enough others hold the cell.
func (v view) repeatAt(self nonce.ID, cell uint64, cellTime time.Duration) (due time.Time, ok bool) {
	me, turn, repeats := member{id: self, seed: v.j.seed(self)}, 1, 0
	for _, m := range v.participants {
		if m.lease.Empty() && m.before(me, cell) {
			turn++
		}
		if !m.lease.Contains(cell) {
			continue
		}
		if v.j.isRepeating(m.id, cell) {
			repeats++
		}
		if m.id == self || repeats == maxRepeats {
			return due, false
		}
		if at := v.overdueAt(m, cellTime); at.After(due) {
			due = at
		}
	}
	return due.Add(time.Duration(turn) * repeatStagger), true
}

// overdueAt returns when the lease of m is overdue. Programs run side by side, and the cells of a search in turn.
func (v view) overdueAt(m member, cellTime time.Duration) time.Time {
	r, expected := v.j.workers[m.id], cellTime.Seconds()
	if v.program == nil {
		expected *= float64(r.lease.Cells.Len()) * float64(1+r.lease.Load)
	}
	return r.started.Add(overdueFactor * time.Duration(min(expected, nonce.MaxRunTime.Seconds())*float64(time.Second)))
}

// isRepeating reports whether w, which has a lease, holds cell beside another worker on purpose.
func (j *job) isRepeating(w nonce.ID, cell uint64) bool {
	return j.workers[w].lease.Repeats.Contains(cell)
}

// contests reports whether m and self both hold cell by accident, so that one of them should give it up.
func (v view) contests(m member, self nonce.ID, cell uint64) bool {
	if m.id == self || !m.lease.Contains(cell) {
		return false
	}
	return !v.j.isRepeating(m.id, cell) && !v.j.isRepeating(self, cell)
}

// awaitedWorkers returns the workers that hold cells, if no other cells remain.
func (v view) awaitedWorkers() (ids []nonce.ID) {
	if !v.j.done.Union(v.leased).Union(v.failed()).covers(allCells(v.j.cells)) {
		return nil
	}
	for _, m := range v.participants {
		if !m.lease.Empty() {
			ids = append(ids, m.id)
		}
	}
	return ids
}
