package board

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

// Parameters of the assignment of cells.
const (
	windowPerWorker = 8                     // candidate cells per worker: enough for an even split, few enough to finish low cells first
	maxLosses       = nonce.DefaultAttempts // workers that may die holding a cell before the cell fails, since it may be what kills them
	joinGrace       = 5 * time.Second       // time in which a live worker is expected to join a new job; guess
	idleGrace       = 30 * time.Second      // time for which a worker without a lease still counts as active; guess
	leasePatience   = 4                     // a lease without progress is free after this multiple of its expected duration

	// briefLease is the duration below which a worker is likely to lease its next cells before others have seen its current lease. Idle
	// workers do not take from such a worker's share, because both would scan the same cells. Guess.
	briefLease = 500 * time.Millisecond
)

// Cadence returns the interval at which a worker publishes non-urgent progress. It is 2 s, or longer with many workers, so that all of
// them together publish at most 20 times per second.
func Cadence(workers int) time.Duration {
	return max(2*time.Second, time.Duration(workers)*50*time.Millisecond)
}

// Cell is a cell that a worker may lease.
type Cell struct {
	Index  uint64
	Range  nonce.Range
	Losses int  // number of workers that died while holding it; in an exec job, the number of failed runs
	Repeat bool // another worker holds it and is overdue

	// These are set only in exec jobs.
	Suspect  bool // a worker may have died of the cell
	Borrowed bool // the cell belongs to another worker, which may lease it at the same moment
	attempts int  // see Program.Attempts
}

// Assign returns up to most cells of job id that self should lease next, in scan order. The result is empty if other workers hold all
// remaining cells, or if self is not in workers.
//
// The lowest cells that are neither done nor failed, 8 per worker, are distributed by rendezvous hashing among the live workers that are
// active in the job. Idle workers also receive the upper half of each busy worker's share, again by rendezvous hashing, so that a slow
// worker does not delay the job. Each free cell is assigned to one worker, and all nodes with the same state compute the same
// assignment. Cells that were reported but do not count come last, and go to workers that can confirm them.
func (b *Board) Assign(id nonce.JobID, self nonce.ID, workers []nonce.Worker, now time.Time, most int) []Cell {
	j := b.jobs[id]
	if j == nil || !j.defined || j.over() != 0 || !slices.Contains(workers, nonce.Worker{ID: self}) {
		return nil
	}
	v := j.look(self, workers, now)
	if j.state(v) != nonce.Running {
		return nil
	}
	if v.program != nil {
		return v.assignRuns(self, most)
	}
	cells := v.share(self)
	if len(cells) < most {
		for _, r := range v.repeats() {
			if v.participants[r.owner].id == self {
				cells = append(cells, r.cell)
			}
		}
	}
	cells = cells[:min(len(cells), most)]
	out := make([]Cell, len(cells))
	for i, c := range cells {
		out[i] = Cell{Index: c, Range: j.cells.At(c), Losses: len(v.lost[c])}
	}
	return out
}

// Surrender returns the cells in self's lease of job id that self should stop scanning, because another worker has finished them, or has
// also leased them and precedes self in a fixed per-cell order.
func (b *Board) Surrender(id nonce.JobID, self nonce.ID, workers []nonce.Worker, now time.Time) []uint64 {
	j := b.jobs[id]
	if j == nil || !j.defined || j.workers[self] == nil {
		return nil
	}
	v := j.look(self, workers, now)
	if v.program != nil {
		return v.surplusRuns(self)
	}
	me := member{id: self, seed: j.seed(self)}
	var out []uint64
	for c := range j.workers[self].lease.Cells.Values() {
		beaten := slices.ContainsFunc(v.participants, func(m member) bool {
			return v.contests(m, self, c) && m.before(me, c)
		})
		if beaten || j.done.Contains(c) {
			out = append(out, c)
		}
	}
	return out
}

// view is the state of a job, given the workers that are alive at one moment.
type view struct {
	j            *job
	participants []member              // the active workers, sorted by ID
	leased       RangeSet              // cells leased by the active workers
	lost         map[uint64][]nonce.ID // for each unfinished cell, the workers that died while holding it

	program *programView // nil except in an exec job, which does not use lost
}

type member struct {
	id    nonce.ID
	seed  uint64
	lease RangeSet
	brief bool // the lease is new and should end within briefLease
	runner
}

// look returns the view of the active worker self, or of an observer if self is zero.
func (j *job) look(self nonce.ID, workers []nonce.Worker, now time.Time) view {
	if j.tally(); j.program() != nil {
		return j.lookAtProgram(self, workers, now)
	}
	v := view{j: j, lost: make(map[uint64][]nonce.ID)}
	live := make(map[nonce.ID]bool, len(workers))
	for _, w := range workers {
		if live[w.ID] {
			continue
		}
		live[w.ID] = true
		if j.excluded(w.ID) != "" || w.ID != self && !j.takesPart(w.ID, len(workers), now) {
			continue
		}
		m := member{id: w.ID, seed: j.seed(w.ID)}
		if r := j.workers[w.ID]; r != nil {
			m.lease = r.lease.Cells.Subtract(j.done)
			m.brief = j.defined && now.Sub(r.moved) < briefLease && float64(numbersIn(j.cells, m.lease)) < briefLease.Seconds()*j.problem.Rate()
		}
		v.participants = append(v.participants, m)
		v.leased = v.leased.Union(m.lease)
	}
	slices.SortFunc(v.participants, func(a, b member) int { return a.id.Compare(b.id) })
	for _, w := range j.ids() {
		r := j.workers[w]
		if r.disregarded {
			continue
		}
		lost := r.lease.Lost
		if !live[w] {
			lost = lost.Union(r.lease.Cells.Subtract(r.lease.Repeats)) // so that one outage cannot fail a cell
		}
		for c := range lost.Subtract(j.done).Values() {
			v.lost[c] = append(v.lost[c], w)
		}
	}
	return v
}

// takesPart reports whether a live worker counts as active: it is new to the job, it holds cells and finishes some in time, or it has
// been idle only briefly. Without this test, a worker that ignores the job would block its share.
func (j *job) takesPart(w nonce.ID, workers int, now time.Time) bool {
	r := j.workers[w]
	switch {
	case r == nil || !r.hasLease:
		return now.Sub(j.first) <= joinGrace
	case r.lease.Cells.Empty():
		return now.Sub(r.moved) <= idleGrace
	}
	expected := Cadence(workers)
	if j.defined {
		seconds := float64(numbersIn(j.cells, r.lease.Cells)) / j.problem.Rate() * float64(1+r.lease.Load)
		expected += time.Duration(min(seconds, 1e8) * float64(time.Second)) // capped at about three years, to avoid overflow
	}
	return now.Sub(r.moved) <= leasePatience*expected
}

// share returns the free cells of the window that are assigned to self: first its own, in order, then those that it
// takes over from busy workers.
func (v view) share(self nonce.ID) []uint64 {
	free := slices.DeleteFunc(v.window(), v.leased.Contains)
	owners := make([]int, len(free))
	total := make([]int, len(v.participants)) // free cells by owner
	var everybody, idle []int
	for i, m := range v.participants {
		everybody = append(everybody, i)
		if m.lease.Empty() {
			idle = append(idle, i)
		}
	}
	for i, c := range free {
		owners[i] = v.first(c, everybody)
		total[owners[i]]++
	}
	var own, help []uint64
	seen := make([]int, len(v.participants))
	for i, c := range free {
		o := owners[i]
		seen[o]++
		busy := !v.participants[o].lease.Empty() && !v.participants[o].brief
		helped := busy && len(idle) > 0 && seen[o] > total[o]/2
		switch {
		case !helped && v.participants[o].id == self:
			own = append(own, c)
		case helped && v.participants[v.first(c, idle)].id == self:
			help = append(help, c)
		}
	}
	slices.Reverse(help) // start at the opposite end from the busy worker
	return append(own, help...)
}

// window lists the lowest cells that are neither reported nor failed, 8 for each participant.
func (v view) window() []uint64 {
	size := windowPerWorker * len(v.participants)
	cells := make([]uint64, 0, size)
	for gap := range NewRangeSet(allCells(v.j.cells)).Subtract(v.j.reported).Runs() {
		for c := gap.Start; c < gap.End; c++ {
			if len(cells) == size {
				return cells
			}
			if len(v.lost[c]) < maxLosses {
				cells = append(cells, c)
			}
		}
	}
	return cells
}

// repeat is a cell that must be scanned again, with the index into participants of the worker that should do it.
type repeat struct {
	cell  uint64
	owner int
}

// repeats assigns the lowest cells that were reported but do not count, 8 for each participant, and returns those that are free.
func (v view) repeats() []repeat {
	var out []repeat
	var able []int
	left, skipped := windowPerWorker*len(v.participants), 0
	for c := range v.j.reported.Subtract(v.j.done).Values() {
		if left--; left < 0 {
			break
		}
		able = able[:0]
		for i, m := range v.participants {
			if v.j.mayRepeat(m.id, c) {
				able = append(able, i)
			}
		}
		switch {
		case len(v.lost[c]) >= maxLosses:
			left++
		case len(able) == 0:
			if skipped++; skipped <= provableCells {
				left++ // the cell must not block those after it
			}
		case !v.leased.Contains(c):
			out = append(out, repeat{cell: c, owner: v.first(c, able)})
		}
	}
	return out
}

// first returns the worker with the highest priority for cell among the given indices into participants, which must be sorted and not empty.
// Workers that died while holding the cell come last.
func (v view) first(cell uint64, among []int) int {
	lost := v.lost[cell]
	best, high, bad := -1, uint64(0), true
	for _, i := range among {
		score := mix(v.participants[i].seed, cell)
		died := lost != nil && slices.Contains(lost, v.participants[i].id)
		if best < 0 || bad && !died || bad == died && score > high { // on a tie, the lower ID wins because it came first
			best, high, bad = i, score, died
		}
	}
	return best
}

// before reports whether m has priority over other for cell: by rendezvous hash, and then by ID.
func (m member) before(other member, cell uint64) bool {
	a, b := mix(m.seed, cell), mix(other.seed, cell)
	if a != b {
		return a > b
	}
	return bytes.Compare(m.id[:], other.id[:]) < 0
}

// seed returns the rendezvous hash seed of worker w in this job: the first 8 bytes of SHA-256(job | worker).
func (j *job) seed(w nonce.ID) uint64 {
	var b [len(nonce.JobID{}) + len(nonce.ID{})]byte
	copy(b[copy(b[:], j.id[:]):], w[:])
	sum := sha256.Sum256(b[:])
	return binary.BigEndian.Uint64(sum[:8])
}

// mix hashes a cell with a worker's seed. It runs for every worker and cell of the window, so SHA-256 would be too
// slow. Source: the finalizer of SplitMix64 (Steele, Lea, Flood 2014).
func mix(seed, cell uint64) uint64 {
	x := seed + (cell+1)*0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
