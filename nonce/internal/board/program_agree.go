package board

// This file decides which cells of an exec job are done: those for which enough workers report the same results.

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

// counter counts in how many sets each number occurs. Element i holds the numbers that occur more than i times.
type counter []RangeSet

func (c counter) add(set RangeSet) {
	for i := 0; i < len(c) && !set.Empty(); i++ {
		c[i], set = c[i].Union(set), set.intersect(c[i])
	}
}

// of returns the count of x, up to len(c).
func (c counter) of(x uint64) int {
	return sort.Search(len(c), func(i int) bool { return !c[i].Contains(x) })
}

// agreement is what the reports of an exec job's workers and its outcome record amount to. Runs that are appended to a journal update it;
// any other change rebuilds it.
type agreement struct {
	reports  counter                   // of workers that have finished each cell, up to Verify+1
	claims   map[uint64][]claim        // by cell; a worker that finished a cell without results has no entry
	disputed map[uint64]int            // for cells with differing reports, the size of the largest group of equal ones
	outvoted map[uint64][]nonce.ID     // for done cells, the workers that reported other results
	results  map[uint64][]nonce.Result // of the done cells that have any; an item of a list has its output as one result
	split    *bool                     // see job.split; nil until it is needed

	failures map[uint64]*cellFailures
	latest   *cellFailures // with the latest failed run
	losses   counter       // of the failed runs, up to the limit of attempts
	noRoom   RangeSet      // cells whose results exceeded Job.Room

	resultCount               int
	resultBytes, failureBytes int // of Job.Room
}

// claim is a worker's report of one cell.
type claim struct {
	worker  nonce.ID
	results []nonce.Result // sorted by nonce
}

// votes returns the size of the largest group of workers that report the same results for cell.
func (a *agreement) votes(cell uint64) int {
	if n, ok := a.disputed[cell]; ok {
		return n
	}
	return a.reports.of(cell)
}

// agree is tally for an exec job.
func (j *job) agree() {
	if !j.changed && !j.appended {
		return
	}
	a, ids, touched := &j.agreed, j.ids(), make(map[uint64]bool)
	if j.changed {
		j.resetAgreement()
		for _, w := range ids {
			j.readSegments(w, touched)
		}
	}
	for _, w := range ids {
		j.readJournal(w, touched)
	}
	for c := range touched {
		j.decide(c, ids)
	}
	var open []nonce.Range
	need := j.program().Verify
	for c, votes := range a.disputed {
		if votes < need {
			open = append(open, nonce.Range{Start: c, End: c + 1})
		}
	}
	j.done = a.reports[need-1].Subtract(NewRangeSet(open...)).Union(j.outcome.cells)
	a.split = nil
	j.reported, j.hits, j.changed, j.appended = a.reports[0].Union(j.done), a.resultCount, false, false
}

// resetAgreement leaves only what the outcome record has.
func (j *job) resetAgreement() {
	j.agreed = agreement{
		reports: make(counter, j.program().Verify+1), claims: make(map[uint64][]claim), disputed: make(map[uint64]int),
		outvoted: make(map[uint64][]nonce.ID), results: make(map[uint64][]nonce.Result),
		failures: make(map[uint64]*cellFailures), losses: make(counter, j.program().AttemptLimit()),
	}
	for c, results := range j.byCell(slices.Concat(j.outcome.found, j.outcome.outputs)) {
		j.setResults(c, results)
	}
	for _, r := range j.workers {
		r.journalBytes, r.failedRuns = 0, 0
		for n, page := range r.journal.pages {
			page.read, r.journal.unread[n] = 0, true
		}
	}
}

func (j *job) byCell(results []nonce.Result) map[uint64][]nonce.Result {
	cells := make(map[uint64][]nonce.Result)
	for _, r := range results {
		c := j.cells.Index(r.Nonce)
		cells[c] = append(cells[c], r)
	}
	return cells
}

// readSegments starts the reports of worker w again, from its segments and its "found". These count only in the first round of a range.
func (j *job) readSegments(w nonce.ID, touched map[uint64]bool) {
	r := j.workers[w]
	var cells []nonce.Range
	for _, s := range r.segments {
		if s.Results <= len(r.found) && j.round == 0 && !j.isList() {
			cells = append(cells, s.Cells.runs...)
		}
	}
	done := NewRangeSet(cells...)
	if r.changed.After(r.moved) && !done.Subtract(r.done).Empty() {
		r.moved = r.changed
	}
	r.done, r.nonces, r.changed = done, numbersIn(j.cells, done), time.Time{}
	j.agreed.reports.add(done)
	for c, results := range j.byCell(r.verified) {
		if done.Contains(c) {
			j.addClaim(w, c, results)
			touched[c] = true
		}
	}
}

// readJournal adds the unread runs of worker w. Only its first report of a cell counts.
func (j *job) readJournal(w nonce.ID, touched map[uint64]bool) {
	r := j.workers[w]
	if len(r.journal.unread) == 0 {
		return
	}
	cells := make(map[uint64]nonce.Range)
	for _, n := range slices.Sorted(maps.Keys(r.journal.unread)) {
		page := r.journal.pages[n]
		if page.round != j.round {
			continue
		}
		j.countFailures(w, page)
		for _, run := range page.runs[page.read:] {
			r.journalBytes += run.size()
			if results, ok := j.resultsOf(run); ok && cells[run.Cell].Len() == 0 && !r.done.Contains(run.Cell) {
				j.addClaim(w, run.Cell, results)
				cells[run.Cell], touched[run.Cell] = nonce.Range{Start: run.Cell, End: run.Cell + 1}, true
			}
		}
		page.read = len(page.runs)
	}
	clear(r.journal.unread)
	done := NewRangeSet(slices.Collect(maps.Values(cells))...)
	r.done, r.nonces = r.done.Union(done), r.nonces+numbersIn(j.cells, done)
	j.agreed.reports.add(done)
}

// resultsOf returns the results of run in a new slice; ok is false unless it is a valid report of a cell.
func (j *job) resultsOf(run Run) (results []nonce.Result, ok bool) {
	switch {
	case run.failed() || run.Cell >= j.cells.Count():
		return nil, false
	case j.isList():
		run.Results = []nonce.Result{ValueResult(run.Cell, run.Output)}
		return run.TimedResults(), true
	}
	invalid := func(r nonce.Result) bool { return !j.cells.At(run.Cell).Contains(r.Nonce) || checkValue(r) != nil }
	return run.TimedResults(), !slices.ContainsFunc(run.Results, invalid)
}

// addClaim takes ownership of results.
func (j *job) addClaim(w nonce.ID, cell uint64, results []nonce.Result) {
	if len(results) == 0 {
		return
	}
	slices.SortFunc(results, func(x, y nonce.Result) int { return cmp.Compare(x.Nonce, y.Nonce) })
	for i := range results {
		results[i].Worker = w
	}
	j.agreed.claims[cell] = append(j.agreed.claims[cell], claim{w, results})
}

// decide compares the reports of a cell. ids are all workers, in order.
func (j *job) decide(cell uint64, ids []nonce.ID) {
	a := &j.agreed
	claims := a.claims[cell]
	if len(claims) == 0 {
		return
	}
	voters := []nonce.ID{claims[0].worker}
	if a.reports[1].Contains(cell) {
		voters = slices.DeleteFunc(slices.Clone(ids), func(w nonce.ID) bool { return !j.finished(w, cell) })
	}
	reports := make([][]nonce.Result, len(voters))
	for _, c := range claims {
		reports[slices.Index(voters, c.worker)] = c.results
	}
	results, votes := plurality(reports)
	if votes < len(reports) {
		a.disputed[cell] = votes
	}
	if votes < j.program().Verify {
		return
	}
	delete(a.outvoted, cell)
	for i, w := range voters {
		if votes < len(reports) && reportKey(reports[i]) != reportKey(results) {
			a.outvoted[cell] = append(a.outvoted[cell], w)
		}
	}
	if !j.outcome.cells.Contains(cell) {
		j.setResults(cell, results)
	}
}

func (j *job) setResults(cell uint64, results []nonce.Result) {
	a := &j.agreed
	old := a.results[cell]
	a.results[cell], a.resultCount, a.resultBytes = results, a.resultCount+len(results)-len(old), a.resultBytes+j.sizeOf(results)-j.sizeOf(old)
}

// sizeOf returns what the results of one cell take of Job.Room.
func (j *job) sizeOf(results []nonce.Result) int {
	switch {
	case len(results) == 0:
		return 0
	case j.isList():
		return Run{Output: results[0].Value}.size()
	}
	return Run{Results: results}.size()
}

// timesOutvoted returns the number of done cells for which w reported other results.
func (a *agreement) timesOutvoted(w nonce.ID) (n uint64) {
	for _, workers := range a.outvoted {
		if slices.Contains(workers, w) {
			n++
		}
	}
	return n
}

// plurality returns the most frequent report and its frequency. Of equally frequent reports, it returns the one that comes first.
func plurality(reports [][]nonce.Result) (best []nonce.Result, votes int) {
	if len(reports) == 1 {
		return reports[0], 1
	}
	keys, counts := make([]string, len(reports)), make(map[string]int)
	for i, report := range reports {
		keys[i] = reportKey(report)
		counts[keys[i]]++
	}
	for i, key := range keys {
		if counts[key] > votes {
			best, votes = reports[i], counts[key]
		}
	}
	return best, votes
}

// reportKey returns a string that is equal for equal reports, whoever made them.
func reportKey(report []nonce.Result) string {
	var key []byte
	for _, r := range report {
		key = append(binary.BigEndian.AppendUint64(key, r.Nonce), r.Hash[:]...)
	}
	return string(key)
}

// StoredBytes estimates the size of the keys in which the submitter of the exec job id holds its items and, once it has ended, its results.
func (b *Board) StoredBytes(id nonce.JobID) int {
	j := b.jobs[id]
	if j == nil || j.program() == nil {
		return 0
	}
	j.tally()
	n := j.agreed.resultBytes
	for _, r := range j.end.Found {
		n += resultOverhead + len(r.Value)
	}
	if r := j.workers[j.submitter]; r != nil {
		for _, page := range r.input {
			n += len(page.text)
		}
	}
	return n / 3 * 4
}

// Lacks reports whether the defined job id is not complete, and cell is not done.
func (b *Board) Lacks(id nonce.JobID, cell uint64) bool {
	j := b.jobs[id]
	return j != nil && j.defined && j.over() != nonce.Done && !j.done.Contains(cell)
}
