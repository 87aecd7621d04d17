package board

// This file holds outcome records. They keep a job finished where an End cannot: if the job is unfinished or has too many results, or if
// its submitter is away or gone. Any node may publish one, and the best one counts.

import (
	"cmp"
	"crypto/sha256"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

// outcomePage is one key of an outcome record.
type outcomePage struct {
	head     outcomeHead    // of page 0
	found    []nonce.Result // each of the others has results, the runs of one worker, a part of the list, cells, shares or disputes
	runs     []Run
	worker   nonce.ID
	input    []byte
	cells    RangeSet
	shares   []uint64
	disputed RangeSet
	sum      pageSum
	bytes    int
	epoch    uint64
}

// outcome is a complete and valid outcome record. The zero value is no record.
type outcome struct {
	outcomeHead
	id    pageSum // of the head
	owner nonce.ID
	state nonce.State // Running if the record is partial
	found []nonce.Result
	body  []outcomePage // the pages after the head

	shares []uint64 // of a partial record of a search; see checkPartialSearch

	// Of an exec job; see readProgramPages.
	outputs  []nonce.Result
	items    []string
	failures map[uint64]*cellFailures
	noRoom   RangeSet
	disputed RangeSet
}

// ends reports whether o is a record of the end of a job.
func (o *outcome) ends() bool { return o.state != 0 && !o.partial }

// compare orders records by how much they preserve.
func (o *outcome) compare(other *outcome) int {
	stage := func(o *outcome) nonce.State { return min(o.state, nonce.Done) } // Running or not
	return cmp.Or(cmp.Compare(o.round, other.round), cmp.Compare(len(o.definition), len(other.definition)),
		cmp.Compare(stage(o), stage(other)), cmp.Compare(o.done, other.done), cmp.Compare(o.results, other.results),
		cmp.Compare(o.disputed.Len(), other.disputed.Len()), cmp.Compare(other.state, o.state)) // Canceled before Failed
}

// Outcome returns the values of the pages with which a node can record how job id has ended. standalone includes the definition, so that
// the record outlives the submitter; that is implied if the submitter has already gone. The result is nil if the job is unknown
// or withdrawn, or if the record would exceed its limits. A running job is recorded as canceled if standalone is set. Otherwise a running
// exec job has a partial record, and a running search has none.
func (b *Board) Outcome(id nonce.JobID, standalone bool, workers []nonce.Worker, now time.Time) [][]byte {
	j := b.jobs[id]
	switch {
	case j == nil || !j.defined && (j.outcome.state == 0 || j.hidden):
		return nil
	case !j.defined:
		return b.recordedAlone(j).Outcome(id, true, nil, now)
	}
	p, _ := b.Progress(id, workers, now)
	switch {
	case p.State != nonce.Running:
	case standalone:
		p.State = nonce.Canceled
	case j.program() == nil, p.Done == 0:
		return nil
	case j.def.Room == 0: // a job that was stored without room runs the cells again
		return nil
	}
	if standalone && p.State == nonce.Canceled && j.keptAsCanceled(p.Done) {
		return nil
	}
	return j.look(nonce.ID{}, workers, now).outcomePages(p, standalone)
}

// outcomePages returns the record of a defined job with the progress p, or nil if it would exceed its limits.
func (v view) outcomePages(p nonce.Progress, standalone bool) [][]byte {
	j := v.j
	h := outcomeHead{
		done: p.Done, results: uint64(len(p.Found)), waived: p.Proof == nonce.ProofWaived, round: p.Exec.Round,
		partial: p.State == nonce.Running, canceled: p.State == nonce.Canceled, split: j.split(),
	}
	if isUnfinished(p.State) {
		h.failed = v.failed().lowest(MaxFailedCells)
	}
	if standalone || j.outcome.standalone() {
		h.submitter, h.definition = j.submitter, j.definition
	}
	var pages [][]byte
	switch {
	case j.program() != nil:
		pages = v.programPages(&h)
	case !j.def.SavesProgress && !h.canceled:
		return encodeOutcome(h, resultPages(p.Found))
	case isUnfinished(p.State):
		pages = append(resultPages(p.Found), cellPages(j.searched())...)
	default:
		pages = resultPages(p.Found)
	}
	return encodeSummed(h, pages)
}

// OutcomeStatus describes one owner's outcome record of a job.
type OutcomeStatus struct {
	Pages      int  // the highest page number plus one; 0 if the owner has no record
	Bytes      int  // of all pages
	Recorded   bool // the job has a record that counts, of any owner
	Ended      bool // that record is not partial
	Counts     bool // it is this owner's, and no End replaces it
	Superseded bool // this owner's record is complete, but no longer needed
	Matched    bool // another owner's record preserves at least as much
}

// OutcomeStatus describes owner's outcome record of job id.
func (b *Board) OutcomeStatus(id nonce.JobID, owner nonce.ID) (s OutcomeStatus) {
	j := b.jobs[id]
	if j == nil {
		return s
	}
	s.Recorded, s.Ended = j.outcome.state != 0, j.outcome.ends()
	r := j.workers[owner]
	if r == nil {
		return s
	}
	for n, page := range r.pages {
		s.Pages, s.Bytes = max(s.Pages, n+1), s.Bytes+page.bytes
	}
	if r.outcome.state == 0 {
		return s
	}
	if j.savesWith(&r.outcome) {
		j.describeSaved(&r.outcome, &s)
		return s
	}
	replacedByEnd := j.defined && j.closed() && len(j.end.Found) >= len(r.outcome.found)
	s.Counts = j.outcome.owner == owner && !replacedByEnd
	switch {
	case owner == j.submitter && j.round > 0: // the record names the round
	case owner == j.submitter && r.outcome.ends():
		s.Superseded = replacedByEnd // a node that has the definition must have the end too
	default:
		s.Superseded = !s.Counts
	}
	for _, other := range j.workers {
		s.Matched = s.Matched || other != r && j.accepts(&other.outcome) && other.outcome.compare(&r.outcome) >= 0
	}
	return s
}

func (b *Board) sayOutcome(j *job, owner nonce.ID, n int, value []byte, now time.Time) (err error) {
	r := j.workers[owner]
	sum := sha256.Sum256(value)
	if page, ok := r.pages[n]; ok && page.sum == sum { // as in a new snapshot
		page.epoch = b.epoch
		r.pages[n] = page
		return nil
	}
	delete(r.pages, n)
	var page outcomePage
	switch {
	case value == nil:
	case n == 0:
		page.head, err = decodeOutcomeHead(value)
	default:
		page, err = decodeOutcomePage(value)
	}
	if value != nil && err == nil {
		if r.pages == nil {
			r.pages = make(map[int]outcomePage)
		}
		page.bytes, page.sum, page.epoch = len(value), sum, b.epoch
		r.pages[n] = page
	}
	err = cmp.Or(err, b.assembleOutcome(j, owner))
	b.chooseOutcome(j, now)
	return err
}

// assembleOutcome sets the outcome of owner's record if all its pages have arrived, and they are valid for the job.
// A record with a sum stays in force until the one that replaces it is complete, so that no cell looks open in between.
func (b *Board) assembleOutcome(j *job, owner nonce.ID) error {
	r := j.workers[owner]
	first, ok := r.pages[0]
	body, complete := r.outcomeBody()
	if !complete || ok && first.head.sum != (pageSum{}) && first.sum == r.outcome.id {
		return nil
	}
	knownShares := r.outcome.shares
	r.outcome = outcome{}
	if !ok || !j.defined && !first.head.standalone() {
		return nil
	}
	o := outcome{outcomeHead: first.head, id: first.sum, owner: owner, body: body}
	for _, page := range body {
		o.found = append(o.found, page.found...)
	}
	if uint64(len(o.found)) < o.results {
		return nil
	}
	if o.standalone() {
		alone, err := b.defineAlone(j.id, &o)
		if err != nil {
			return err
		}
		j = alone.jobs[j.id]
	}
	if err := j.checkOutcome(&o); err != nil {
		return err
	}
	if j.savesWith(&o) {
		if err := j.checkPartialSearch(&o, knownShares); err != nil {
			return err
		}
	}
	r.outcome = o
	return nil
}

// outcomeBody returns the pages after the head of r's outcome record. complete is false if they do not have the sum in the head.
func (r *record) outcomeBody() (body []outcomePage, complete bool) {
	first, ok := r.pages[0]
	switch {
	case !ok:
		return nil, true
	case first.head.sum == pageSum{}:
		for _, n := range slices.Sorted(maps.Keys(r.pages))[1:] {
			body = append(body, r.pages[n])
		}
		return body, true
	case len(r.pages) <= first.head.pages:
		return nil, false
	}
	h := sha256.New()
	for n := range first.head.pages {
		body = append(body, r.pages[n+1])
		h.Write(body[n].sum[:])
	}
	return body, pageSum(h.Sum(nil)) == first.head.sum
}

// recordedAlone returns a Board with only the standalone record that counts for j, and its definition.
func (b *Board) recordedAlone(j *job) *Board {
	alone, _ := b.defineAlone(j.id, &j.outcome) // assembleOutcome has checked it
	alone.jobs[j.id].outcome, alone.jobs[j.id].items = j.outcome, j.outcome.items
	return alone
}

// defineAlone returns a Board with only the definition that o includes.
func (b *Board) defineAlone(id nonce.JobID, o *outcome) (*Board, error) {
	alone := NewBoard(b.kinds)
	_, err := alone.define(o.submitter, id, o.definition, time.Time{})
	return alone, err
}

// checkOutcome verifies o against the defined job j, and sets its state.
func (j *job) checkOutcome(o *outcome) error {
	for _, claim := range o.found {
		if err := j.check(claim); err != nil {
			return err
		}
	}
	var cells []nonce.Range
	for _, page := range o.body {
		cells = append(cells, page.cells.runs...)
	}
	o.cells = o.cells.Union(NewRangeSet(cells...))
	if o.canceled {
		o.failed = RangeSet{} // records that release 0.8 has stored list an open cell there
	}
	if j.program() != nil {
		if err := j.readProgramPages(o); err != nil {
			return err
		}
	}
	switch total := j.def.Range.Len(); {
	case o.done > total:
		return refuse(nonce.OutsideJob, "outcome claims %d nonces, the job has %d", o.done, total)
	case o.round > 0 && j.program() == nil:
		return refuse(nonce.Malformed, "only an exec job has rounds")
	case o.partial:
		o.state = nonce.Running
	case j.def.Stop == nonce.First && len(o.found) > 0, j.def.Stop == nonce.All && o.done == total:
		o.state = nonce.Done
	case o.done == total:
		o.state = nonce.Exhausted
	case o.canceled:
		o.state = nonce.Canceled
	case o.failed.Empty():
		return refuse(nonce.Malformed, "outcome has neither failed cells nor the whole range")
	default:
		o.state = nonce.Failed
	}
	if err := j.holds("outcome", o.failed, o.cells, o.disputed); err != nil {
		return err
	}
	switch {
	case o.split && (o.state == nonce.Done || o.state == nonce.Exhausted):
		o.state = nonce.Failed
	case o.state == nonce.Failed && j.program() == nil && o.done+numbersIn(j.cells, o.failed) == j.def.Range.Len():
		o.cells = NewRangeSet(allCells(j.cells)).Subtract(o.failed) // records that release 0.7 has stored list no done cells
	}
	return nil
}

// accepts reports whether o may be the one record that counts. Only its submitter can end a job with shares, since the record has none.
func (j *job) accepts(o *outcome) bool {
	if !j.defined {
		return o.standalone()
	}
	if o.partial {
		return j.program() != nil && o.round == j.round // those of a search count together; see collectSaved
	}
	if o.state == nonce.Canceled {
		return o.owner == j.submitter // a submitter that was taken for gone continues its job
	}
	return o.state != 0 && !j.needsProof(o.owner)
}

// chooseOutcome selects the record that counts. A job without a definition is shown as that record describes it.
func (b *Board) chooseOutcome(j *job, now time.Time) {
	j.chooseRound(now)
	j.collectSaved()
	before, wasCanceled := j.outcome.id, j.outcome.state == nonce.Canceled
	j.outcome = outcome{}
	for _, w := range j.ids() {
		if o := &j.workers[w].outcome; j.accepts(o) && (j.outcome.state == 0 || o.compare(&j.outcome) > 0) {
			j.outcome = *o
		}
	}
	switch {
	case j.defined:
		j.changed = j.changed || j.outcome.id != before
		if wasCanceled && !j.outcome.ends() {
			j.first = now // workers have as long to return to a job as to join one
		}
	case j.replaced() && j.ended != 0:
		b.listReplaced(j)
	case j.outcome.state != 0 && j.outcome.id == before && j.frozen.Keeper == j.outcome.owner:
	case j.outcome.state != 0:
		alone := b.recordedAlone(j)
		j.frozenOutputs = alone.jobs[j.id].look(nonce.ID{}, nil, now).withoutResults()
		j.frozen, _ = alone.Progress(j.id, nil, time.Time{})
		j.frozen.Keeper, j.ended, j.submitter, j.def = j.outcome.owner, j.outcome.state, j.outcome.submitter, alone.jobs[j.id].def
		b.withdrawn = slices.DeleteFunc(b.withdrawn, func(id nonce.JobID) bool { return id == j.id })
	case j.ended != 0 && !slices.Contains(b.withdrawn, j.id):
		b.listWithdrawn(j.id)
	}
}
