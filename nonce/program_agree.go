package nonce

// This file decides which cells of an exec job are done: those for which enough workers report the same results.

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"sort"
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

// agreement is what the reports of an exec job's workers amount to.
type agreement struct {
	reports  counter        // of workers that have finished each cell, up to Verify+1
	disputed map[uint64]int // for cells with differing reports, the size of the largest group of equal ones
	outvoted map[ID]uint64  // for each worker, the done cells for which it reported other results
	results  []Result       // of the done cells
}

// votes returns the size of the largest group of workers that report the same results for cell.
func (a *agreement) votes(cell uint64) int {
	if n, ok := a.disputed[cell]; ok {
		return n
	}
	return a.reports.of(cell)
}

// agree sets the done cells and the results of an exec job from the records of its workers, which must be up to date.
func (j *job) agree() {
	need, ids := j.program().Verify, j.ids()
	a := agreement{reports: make(counter, need+1), disputed: make(map[uint64]int), outvoted: make(map[ID]uint64)}
	claims := make(map[uint64]map[ID][]Result) // by cell and worker; a worker that finished a cell without results has no entry
	for _, w := range ids {
		r := j.workers[w]
		a.reports.add(r.done)
		for _, result := range slices.SortedFunc(slices.Values(r.verified), func(x, y Result) int { return cmp.Compare(x.Nonce, y.Nonce) }) {
			c := j.cells.index(result.Nonce)
			if !r.done.Contains(c) {
				continue
			}
			if claims[c] == nil {
				claims[c] = make(map[ID][]Result)
			}
			claims[c][w] = append(claims[c][w], result)
		}
	}
	var open []Range
	for _, c := range slices.Sorted(maps.Keys(claims)) {
		var reports [][]Result
		for _, w := range ids {
			if j.finished(w, c) {
				reports = append(reports, claims[c][w])
			}
		}
		results, votes := plurality(reports)
		if votes < len(reports) {
			a.disputed[c] = votes
		}
		if votes < need {
			open = append(open, Range{Start: c, End: c + 1})
			continue
		}
		a.results = append(a.results, results...)
		for _, w := range ids {
			if j.finished(w, c) && reportKey(claims[c][w]) != reportKey(results) {
				a.outvoted[w]++
			}
		}
	}
	j.agreed, j.hits = a, len(a.results)
	j.done = a.reports[need-1].Subtract(NewRangeSet(open...))
}

// plurality returns the most frequent report and its frequency. Of equally frequent reports, it returns the one that comes first.
func plurality(reports [][]Result) (best []Result, votes int) {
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
func reportKey(report []Result) string {
	var key []byte
	for _, r := range report {
		key = append(binary.BigEndian.AppendUint64(key, r.Nonce), r.Hash[:]...)
	}
	return string(key)
}

// ValueBytes returns the total size of the values of the results of job id. It is 0 except for exec jobs.
func (b *Board) ValueBytes(id JobID) (n int) {
	if j := b.jobs[id]; j != nil && j.program() != nil {
		j.tally()
		for _, r := range j.found() {
			n += len(r.Value)
		}
	}
	return n
}
