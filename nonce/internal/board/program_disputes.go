package board

// This file holds the disagreements between the workers of an exec job that is verified.
//
// Verification assumes that a wrong worker is alone. Suppose instead that A and B have one version of a program, and C and D another.
// Every cell gets two equal reports, but some from A and B and some from C and D. The workers are then split, and the job fails at its
// end. A single wrong worker never causes that, because its partners contradict no other worker.

import (
	"maps"
	"slices"

	"github.com/p2pnode/p2pnode/nonce"
)

// Both are guesses.
const (
	maxOutvoted = 64   // workers that a job names as outvoted
	maxGroups   = 1024 // groups of workers that are compared with each other
)

// disputes returns the cells for which workers have reported different results. Without verification, a program need not be
// deterministic, so there are none.
func (j *job) disputes() RangeSet {
	if p := j.program(); p == nil || p.Verify == 1 {
		return RangeSet{}
	}
	var cells []nonce.Range
	for c := range j.agreed.disputed {
		cells = append(cells, nonce.Range{Start: c, End: c + 1})
	}
	return NewRangeSet(cells...).Union(j.outcome.disputed)
}

// outvotedWorkers returns up to maxOutvoted workers whose report of a disputed cell did not count, sorted.
func (j *job) outvotedWorkers() []nonce.ID {
	if j.program().Verify == 1 {
		return nil
	}
	workers := make(map[nonce.ID]bool)
	for _, ids := range append(slices.Collect(maps.Values(j.agreed.outvoted)), j.outcome.outvoted) {
		for _, w := range ids {
			workers[w] = true
		}
	}
	return slices.SortedFunc(maps.Keys(workers), nonce.ID.Compare)[:min(len(workers), maxOutvoted)]
}

// split reports whether the results of a job come from groups of workers that contradict each other.
func (j *job) split() bool {
	switch {
	case j.program() == nil, j.program().Verify == 1, j.closed():
		return false
	case j.outcome.split:
		return true
	case j.outcome.ends() && !isUnfinished(j.outcome.state):
		return false // the verdict must not change while the workers delete their reports
	case len(j.agreed.disputed) == 0:
		return false
	}
	if j.agreed.split == nil {
		j.agreed.split = new(j.compareWorkers().split())
	}
	return *j.agreed.split
}

// relation is how the reports of two workers compare.
type relation uint8

const (
	unrelated  relation = iota // they have no cell in common
	alwaysSame                 // their reports of all common cells are equal
	contrary                   // at least one differs
)

// comparison is how the reports of all workers compare. A worker is an index into job.ids.
type comparison struct {
	relations map[[2]int]relation
	groups    [][]int // each has confirmed a cell
}

func (j *job) compareWorkers() comparison {
	c, ids := comparison{relations: make(map[[2]int]relation)}, j.ids()
	for cell := range j.agreed.reports[1].Values() {
		c.add(j.camps(cell, ids), j.program().Verify)
	}
	return c
}

// add takes the camps of one cell, which verify workers confirm.
func (c *comparison) add(camps [][]int, verify int) {
	for i, camp := range camps {
		c.relate(camp, camp, alwaysSame)
		for _, other := range camps[:i] {
			c.relate(camp, other, contrary)
		}
		if len(camp) >= verify {
			c.addGroup(camp)
		}
	}
}

// camps divides the workers that have reported cell into those with equal reports.
func (j *job) camps(cell uint64, ids []nonce.ID) (camps [][]int) {
	reports := make(map[nonce.ID]string)
	if _, disputed := j.agreed.disputed[cell]; disputed {
		for _, c := range j.agreed.claims[cell] {
			reports[c.worker] = reportKey(c.results)
		}
	}
	for i, w := range ids {
		if !j.finished(w, cell) {
			continue
		}
		n := slices.IndexFunc(camps, func(camp []int) bool { return reports[ids[camp[0]]] == reports[w] })
		if n < 0 {
			n, camps = len(camps), append(camps, nil)
		}
		camps[n] = append(camps[n], i)
	}
	return camps
}

func (c *comparison) relate(some, others []int, r relation) {
	for _, a := range some {
		for _, b := range others {
			latest := max(c.relations[[2]int{a, b}], r)
			c.relations[[2]int{a, b}], c.relations[[2]int{b, a}] = latest, latest
		}
	}
}

func (c *comparison) addGroup(group []int) {
	if len(c.groups) < maxGroups && !slices.ContainsFunc(c.groups, func(g []int) bool { return slices.Equal(g, group) }) {
		c.groups = append(c.groups, group)
	}
}

func (c comparison) split() bool {
	for i, g := range c.groups {
		if slices.ContainsFunc(c.groups[:i], func(h []int) bool { return c.opposes(g, h) && c.opposes(h, g) }) {
			return true
		}
	}
	return false
}

// opposes reports whether each worker of group has contradicted one of others, and has always agreed with none of them. The second
// condition keeps the unrelated glitches of two machines from failing a large job.
func (c comparison) opposes(group, others []int) bool {
	for _, a := range group {
		is := func(r relation) bool {
			return slices.ContainsFunc(others, func(b int) bool { return c.relations[[2]int{a, b}] == r })
		}
		if is(alwaysSame) || !is(contrary) {
			return false
		}
	}
	return true
}
