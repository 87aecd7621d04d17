package nonce

// This file holds what outcome records add for exec jobs: the done cells, the outputs of a list and the causes of failures. Such a record
// can also be partial. It then preserves results while the job goes on, after a worker was retired or in a new round.

import (
	"encoding/hex"
	"maps"
	"slices"
	"time"
)

// Retry returns the pages of the outcome record with which the submitter starts a new round of the failed exec job id. The round keeps
// the done cells, and gives all others their full number of attempts. The result is nil if the record would exceed its limits.
func (b *Board) Retry(id JobID, workers []Worker, now time.Time) [][]byte {
	j := b.jobs[id]
	v := j.look(ID{}, workers, now)
	return v.programOutcome(outcomeHead{done: j.cells.Numbers(j.done), round: max(j.round, j.outcome.round) + 1, partial: true})
}

// programOutcome returns the pages of a record of an exec job, and completes its head h.
func (v view) programOutcome(h outcomeHead) [][]byte {
	j, found := v.j, v.j.found()
	h.results = uint64(len(found))
	runs := make(map[ID][]Run)
	for _, o := range v.withoutResults() {
		if o.State == Done || o.State == Failed && !h.partial {
			runs[o.Worker] = append(runs[o.Worker], Run{Cell: j.cells.index(o.Range.Start), Output: o.Value, Failure: o.Failure})
		}
	}
	pages := resultPages(found)
	for _, w := range slices.SortedFunc(maps.Keys(runs), ID.Compare) {
		pages = append(pages, runPages(w, runs[w])...)
	}
	if !j.isList() {
		h.cells = j.done
	} else if h.standalone() {
		pages = append(pages, EncodeList(j.list())...)
	}
	h.pages, h.sum = len(pages), sumOfPages(pages)
	return encodeOutcome(h, pages)
}

// runPages returns the pages of an outcome record that hold the runs of one worker.
func runPages(w ID, runs []Run) (pages [][]byte) {
	const frame = 100 // bytes of a page besides its runs
	page, size := outcomeRunsJSON{Worker: hex.EncodeToString(w[:])}, frame
	for _, run := range runs {
		v := writeRun(run)
		n := len(encode(v)) + 1
		if size += n; size > MaxValue {
			pages, page.Runs, size = append(pages, encode(page)), nil, frame+n
		}
		page.Runs = append(page.Runs, v)
	}
	return append(pages, encode(page))
}

// readProgramPages adds to o the runs and the items in its pages, and checks them against the defined exec job j.
func (j *job) readProgramPages(o *outcome) error {
	var done, failed, noRoom []Range
	var text []byte
	o.failures = make(map[uint64]*cellFailures)
	for _, page := range o.body {
		text = append(text, page.input...)
		for _, run := range page.runs {
			cell := Range{Start: run.Cell, End: run.Cell + 1}
			switch {
			case run.failed():
				failed, o.failures[run.Cell] = append(failed, cell), &cellFailures{latest: run.Failure, latestBy: page.worker}
				if run.Failure.NoRoom {
					noRoom = append(noRoom, cell)
				}
			case j.isList():
				done, o.outputs = append(done, cell), append(o.outputs, Result{Nonce: run.Cell, Value: run.Output, Worker: page.worker})
			}
		}
	}
	if o.noRoom = NewRangeSet(noRoom...); j.isList() {
		o.cells, o.failed, o.items = NewRangeSet(done...), NewRangeSet(failed...), j.parseList(text)
		if o.done != o.cells.Len() || len(o.found) > 0 {
			return refuse(Malformed, "outcome claims %d items and has %d outputs", o.done, o.cells.Len())
		}
	}
	return j.holds("outcome", o.cells)
}

// chooseRound sets the round of a defined job from its submitter's record. Workers have as long to join a round as to join a job.
func (j *job) chooseRound(now time.Time) {
	var round uint64
	if r := j.workers[j.submitter]; r != nil && j.program() != nil {
		round = r.outcome.round
	}
	if round != j.round {
		j.round, j.changed, j.first = round, true, now
	}
}

// NeedsOutcome reports whether the defined job id, which is in the given state, has ended without a record that says so, and cannot have
// an End.
func (b *Board) NeedsOutcome(id JobID, state State) bool {
	j := b.jobs[id]
	if state == Failed && j.cells.Numbers(j.done) > j.outcome.done {
		return true // the record lacks the cells of a worker that has returned
	}
	replacesOtherRecords := j.program() != nil || !j.saved.cells.Empty() // journals, or partial records that older nodes ignore
	return state.Over() && j.outcome.state != state && (state == Failed || replacesOtherRecords && !j.closed())
}
