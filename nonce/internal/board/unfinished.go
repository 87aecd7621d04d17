package board

// This file holds jobs that end before their range is searched: what they leave, how they are canceled, and how they continue.
//
// A submitter cancels a job with an outcome record, and keeps the definition. Every cell of such a job, as of a failed one, is either
// searched or left.

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

// isUnfinished reports whether a job in this state has ended without reaching its goal.
func isUnfinished(s nonce.State) bool { return s == nonce.Failed || s == nonce.Canceled }

// searched returns the cells that the workers or the outcome record show as done.
func (j *job) searched() RangeSet { return j.done.Union(j.outcome.cells) }

// left returns the other cells.
func (j *job) left() RangeSet { return NewRangeSet(allCells(j.cells)).Subtract(j.searched()) }

// describeLeft adds to p what the job has not searched.
func (j *job) describeLeft(p *nonce.Progress) {
	left := j.left()
	p.LeftCells, p.Left = left.Len(), nil
	if j.isList() {
		return
	}
	for r := range left.Runs() {
		p.Left = append(p.Left, nonce.Range{Start: j.cells.Bound(r.Start), End: j.cells.Bound(r.End)})
	}
}

// withUnreached appends an output for each part of left that is not one of the failed cells. It does not modify its arguments.
func withUnreached(failed []nonce.Output, left []nonce.Range) []nonce.Output {
	var given []nonce.Range
	for _, o := range failed {
		given = append(given, o.Range)
	}
	outputs := slices.Clip(failed)
	for r := range NewRangeSet(left...).Subtract(NewRangeSet(given...)).Runs() {
		outputs = append(outputs, nonce.Output{Range: r, State: nonce.Running})
	}
	return outputs
}

// Cancel returns the pages of the outcome record with which the submitter cancels the defined job id. The result is nil if the record
// would exceed its limits.
func (b *Board) Cancel(id nonce.JobID, workers []nonce.Worker, now time.Time) [][]byte {
	p, _ := b.Progress(id, workers, now)
	p.State = nonce.Canceled
	return b.jobs[id].look(nonce.ID{}, workers, now).outcomePages(p, false)
}

// keptAsCanceled reports whether a keeper has a record of j as canceled with at least done nonces. Such a record does not count while the
// job is defined. A node that starts reads the keys of a departed submitter once more, and must not replace its record with what is left.
func (j *job) keptAsCanceled(done uint64) bool {
	for _, r := range j.workers {
		if o := &r.outcome; o.state == nonce.Canceled && o.standalone() && o.done >= done {
			return true
		}
	}
	return false
}

// Retry returns the pages of the outcome record with which the submitter continues the defined job id, a canceled search or an
// isUnfinished exec job. The record keeps the done cells, unless the job's workers were split. In an exec job it starts a new round, which
// gives all other cells their full number of attempts.
//
// The result is nil if the record would exceed its limits. It is empty for a search that allows no partial record, and so continues
// without any.
func (b *Board) Retry(id nonce.JobID, workers []nonce.Worker, now time.Time) [][]byte {
	j := b.jobs[id]
	v := j.look(nonce.ID{}, workers, now)
	h := outcomeHead{partial: true}
	if j.program() != nil {
		h.round = max(j.round, j.outcome.round) + 1
	}
	switch {
	case j.program() == nil && !j.def.SavesProgress:
		return [][]byte{}
	case j.split():
		return encodeSummed(h, nil)
	}
	h.done, h.waived = numbersIn(j.cells, j.searched()), j.proofKind() == nonce.ProofWaived
	if j.program() != nil {
		pages := v.programPages(&h)
		return encodeSummed(h, pages)
	}
	found := j.found()
	h.results = uint64(len(found))
	return encodeSummed(h, append(resultPages(found), cellPages(j.searched())...))
}
