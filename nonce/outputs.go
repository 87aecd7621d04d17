package nonce

// This file lists the outputs and the failures of a job in the order of its input.

import (
	"cmp"
	"slices"
	"time"
)

// maxWithdrawnLists is the number of withdrawn lists whose outputs a Board keeps. Each can take MaxList and MaxRoom (guess).
const maxWithdrawnLists = 4

// Output is one item of a list, or one result, failed cell or unreached part of a range.
type Output struct {
	Range   Range   // the item's index, the result's nonce, or the nonces of the cell or part
	Item    string  // of a list
	State   State   // Done, Failed, or Running for an item without output and for a part that an ended job did not reach
	Value   string  // what the program printed for an item, or a result's JSON value or hash
	Worker  ID      // that reported Value or Failure
	Failure Failure // of the latest run, unless the state is Done

	Took time.Duration // of the run that gave Value or Failure; 0 if it is unknown
}

// Outputs returns up to limit outputs of job id in ascending order, beginning at the nonce or index from. ok is false if the job is
// unknown, or if it is a withdrawn list whose outputs the Board no longer has.
func (b *Board) Outputs(id JobID, from uint64, limit int, workers []Worker, now time.Time) (outputs []Output, ok bool) {
	j := b.jobs[id]
	switch {
	case j == nil || !j.defined && j.ended == 0:
		return nil, false
	case j.isList():
		return j.look(ID{}, workers, now).listOutputs(from, limit), true
	case j.defined:
		p, _ := b.Progress(id, workers, now)
		outputs = p.withResults(j.look(ID{}, workers, now).withoutResults())
	case j.frozen.Exec.HasList() && j.frozenOutputs == nil:
		return nil, false
	default:
		outputs = j.frozen.withResults(j.frozenOutputs)
	}
	i, _ := slices.BinarySearchFunc(outputs, from, func(o Output, from uint64) int { return cmp.Compare(o.Range.Start, from) })
	return slices.Clone(outputs[i : i+min(max(limit, 0), len(outputs)-i)]), true
}

func (v view) listOutputs(from uint64, limit int) (outputs []Output) {
	items, failed := v.j.list(), v.failed()
	for c := from; c < v.j.cells.Count() && len(outputs) < limit; c++ {
		o := Output{Range: Range{Start: c, End: c + 1}, State: Running}
		if items != nil {
			o.Item = items[c]
		}
		switch results := v.j.agreed.results[c]; {
		case len(results) > 0:
			o.State, o.Value, o.Worker = Done, results[0].Value, results[0].Worker
			o.Took = results[0].Took
		case failed.Contains(c):
			o.State = Failed
			o = v.withFailure(o, c)
		case v.j.agreed.failures[c] != nil:
			o = v.withFailure(o, c)
		}
		outputs = append(outputs, o)
	}
	return outputs
}

// withoutResults returns the outputs that Progress.Found lacks: all of a list, and the failed cells of a range.
func (v view) withoutResults() (outputs []Output) {
	if v.j.isList() {
		return v.listOutputs(0, MaxItems)
	}
	for c := range v.failed().Values() {
		o := Output{Range: v.j.cells.At(c), State: Failed, Failure: Failure{Cause: "several workers died while searching it", Died: true}}
		if v.program != nil {
			o = v.withFailure(o, c)
		}
		outputs = append(outputs, o)
	}
	return outputs
}

// withResults merges the results of p and the parts that it did not reach into sorted outputs, which it does not modify.
func (p *Progress) withResults(outputs []Output) []Output {
	if len(p.Found) == 0 && len(p.Left) == 0 {
		return outputs
	}
	outputs = slices.Clone(withUnreached(outputs, p.Left))
	for _, r := range p.Found {
		if r.Value == "" {
			r.Value = r.Hash.String()
		}
		outputs = append(outputs, Output{Range: Range{Start: r.Nonce, End: r.Nonce + 1}, State: Done, Value: r.Value, Worker: r.Worker, Took: r.Took})
	}
	slices.SortStableFunc(outputs, func(a, b Output) int { return cmp.Compare(a.Range.Start, b.Range.Start) })
	return outputs
}

// trimWithdrawnLists drops the outputs of all withdrawn lists but the newest.
func (b *Board) trimWithdrawnLists() {
	lists := 0
	for _, id := range slices.Backward(b.withdrawn) {
		if j := b.jobs[id]; j.frozen.Exec.HasList() {
			if lists++; lists > maxWithdrawnLists {
				j.frozenOutputs = nil
			}
		}
	}
}
