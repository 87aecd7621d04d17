package board

// This file lists the outputs and the failures of a job in the order of its input.

import (
	"cmp"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

// maxWithdrawnLists is the number of withdrawn lists whose outputs a Board keeps. Each can take MaxList and MaxRoom (guess).
const maxWithdrawnLists = 4

// Outputs returns up to limit outputs of job id in ascending order, beginning at the nonce or index from. ok is false if the job is
// unknown, or if it is a withdrawn list whose outputs the Board no longer has.
func (b *Board) Outputs(id nonce.JobID, from uint64, limit int, workers []nonce.Worker, now time.Time) (outputs []nonce.Output, ok bool) {
	j := b.jobs[id]
	switch {
	case j == nil || !j.defined && j.ended == 0:
		return nil, false
	case j.isList():
		return j.look(nonce.ID{}, workers, now).listOutputs(from, limit), true
	case j.defined:
		p, _ := b.Progress(id, workers, now)
		outputs = withResults(&p, j.look(nonce.ID{}, workers, now).withoutResults())
	case j.frozen.Exec.HasList() && j.frozenOutputs == nil:
		return nil, false
	default:
		outputs = withResults(&j.frozen, j.frozenOutputs)
	}
	i, _ := slices.BinarySearchFunc(outputs, from, func(o nonce.Output, from uint64) int { return cmp.Compare(o.Range.Start, from) })
	return slices.Clone(outputs[i : i+min(max(limit, 0), len(outputs)-i)]), true
}

func (v view) listOutputs(from uint64, limit int) (outputs []nonce.Output) {
	items, failed := v.j.list(), v.failed()
	for c := from; c < v.j.cells.Count() && len(outputs) < limit; c++ {
		o := nonce.Output{Range: nonce.Range{Start: c, End: c + 1}, State: nonce.Running}
		if items != nil {
			o.Item = items[c]
		}
		switch results := v.j.agreed.results[c]; {
		case len(results) > 0:
			o.State, o.Value, o.Worker = nonce.Done, results[0].Value, results[0].Worker
			o.Took = results[0].Took
		case failed.Contains(c):
			o.State = nonce.Failed
			o = v.withFailure(o, c)
		case v.j.agreed.failures[c] != nil:
			o = v.withFailure(o, c)
		}
		outputs = append(outputs, o)
	}
	return outputs
}

// withoutResults returns the outputs that Progress.Found lacks: all of a list, and the failed cells of a range.
func (v view) withoutResults() (outputs []nonce.Output) {
	if v.j.isList() {
		return v.listOutputs(0, nonce.MaxItems)
	}
	for c := range v.failed().Values() {
		o := nonce.Output{Range: v.j.cells.At(c), State: nonce.Failed, Failure: nonce.Failure{Cause: "several workers died while searching it", Died: true}}
		if v.program != nil {
			o = v.withFailure(o, c)
		}
		outputs = append(outputs, o)
	}
	return outputs
}

// withResults merges the results of p and the parts that it did not reach into sorted outputs, which it does not modify.
func withResults(p *nonce.Progress, outputs []nonce.Output) []nonce.Output {
	if len(p.Found) == 0 && len(p.Left) == 0 {
		return outputs
	}
	outputs = slices.Clone(withUnreached(outputs, p.Left))
	for _, r := range p.Found {
		if r.Value == "" {
			r.Value = r.Hash.String()
		}
		outputs = append(outputs, nonce.Output{Range: nonce.Range{Start: r.Nonce, End: r.Nonce + 1}, State: nonce.Done, Value: r.Value, Worker: r.Worker, Took: r.Took})
	}
	slices.SortStableFunc(outputs, func(a, b nonce.Output) int { return cmp.Compare(a.Range.Start, b.Range.Start) })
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
