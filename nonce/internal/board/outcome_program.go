package board

// This file holds what outcome records add for exec jobs: the done cells, the outputs of a list and the causes of failures. Such a record
// can also be partial. It then preserves results while the job goes on, after a worker was retired or in a new round.

import (
	"encoding/hex"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

// programPages returns the pages of a record of an exec job, and completes its head h.
func (v view) programPages(h *outcomeHead) [][]byte {
	j, found := v.j, v.j.found()
	h.results = uint64(len(found))
	runs := make(map[nonce.ID][]Run)
	for _, o := range v.withoutResults() {
		if o.State == nonce.Done || o.State == nonce.Failed && !h.partial {
			run := Run{Cell: j.cells.Index(o.Range.Start), Output: o.Value, Failure: o.Failure, Took: o.Took}
			runs[o.Worker] = append(runs[o.Worker], run)
		}
	}
	pages := resultPages(found)
	for _, w := range slices.SortedFunc(maps.Keys(runs), nonce.ID.Compare) {
		pages = append(pages, runPages(w, runs[w])...)
	}
	switch {
	case j.isList() && h.standalone():
		pages = append(pages, EncodeList(j.list())...)
	case j.isList():
	case len(j.done.String()) > MaxValue/4: // the head must have room for the definition
		pages = append(pages, cellPages(j.done)...)
	default:
		h.cells = j.done
	}
	disputed := j.disputes()
	if h.partial {
		disputed = disputed.intersect(j.done) // the others run again
	}
	for runs := range slices.Chunk(disputed.runs, cellRunsPerPage) {
		pages = append(pages, encode(savedPageJSON{Disputed: NewRangeSet(runs...).String()}))
	}
	h.outvoted = j.outvotedWorkers()
	return pages
}

// runPages returns the pages of an outcome record that hold the runs of one worker.
func runPages(w nonce.ID, runs []Run) (pages [][]byte) {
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
	var done, failed, noRoom, disputed []nonce.Range
	var text []byte
	o.failures = make(map[uint64]*cellFailures)
	for _, page := range o.body {
		text, disputed = append(text, page.input...), append(disputed, page.disputed.runs...)
		for _, run := range page.runs {
			cell := nonce.Range{Start: run.Cell, End: run.Cell + 1}
			switch {
			case run.failed():
				failed = append(failed, cell)
				o.failures[run.Cell] = &cellFailures{latest: run.Failure, latestBy: page.worker, took: run.Took}
				if run.Failure.NoRoom {
					noRoom = append(noRoom, cell)
				}
			case j.isList():
				done = append(done, cell)
				o.outputs = append(o.outputs, nonce.Result{Nonce: run.Cell, Value: run.Output, Worker: page.worker, Took: run.Took})
			}
		}
	}
	o.noRoom, o.disputed = NewRangeSet(noRoom...), NewRangeSet(disputed...)
	if j.isList() || o.canceled {
		o.failed = NewRangeSet(failed...)
	}
	if j.isList() {
		o.cells, o.items = NewRangeSet(done...), j.parseList(text)
		if o.done != o.cells.Len() || len(o.found) > 0 {
			return refuse(nonce.Malformed, "outcome claims %d items and has %d outputs", o.done, o.cells.Len())
		}
	}
	return nil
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
func (b *Board) NeedsOutcome(id nonce.JobID, state nonce.State) bool {
	j := b.jobs[id]
	if !j.defined {
		return false
	}
	if isUnfinished(state) && j.outgrowsOutcome() {
		return true
	}
	replacesOtherRecords := j.program() != nil || !j.saved.cells.Empty() // journals, or partial records
	return state.Over() && j.outcome.state != state && (state == nonce.Failed || replacesOtherRecords && !j.closed())
}

// outgrowsOutcome reports whether workers have reported cells or results that the outcome record lacks, as one does that returns late.
func (j *job) outgrowsOutcome() bool {
	return numbersIn(j.cells, j.searched()) > j.outcome.done || j.program() == nil && len(j.found()) > len(j.outcome.found)
}
