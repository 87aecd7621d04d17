package nonce

// This file holds outcome records. They keep a job finished where an End cannot: if the job has failed or has too many results, or if its
// submitter is away or gone. Any node may publish one, and the best one counts.

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// outcomePage is one key of an outcome record.
type outcomePage struct {
	head  outcomeHead // of page 0
	found []Result    // of the others
	bytes int
	epoch uint64
}

// outcome is a complete and valid outcome record. The zero value is no record.
type outcome struct {
	outcomeHead
	owner ID
	state State
	found []Result
}

// compare orders records by how much they preserve.
func (o *outcome) compare(other *outcome) int {
	return cmp.Or(cmp.Compare(len(o.definition), len(other.definition)), cmp.Compare(o.done, other.done), cmp.Compare(o.results, other.results))
}

// Outcome returns the values of the pages with which a node can record how job id has ended. standalone includes the definition, so that
// the record outlives the submitter; that is implied if the submitter has already gone. The result is nil if the job is unknown, running
// or withdrawn, or if the record would exceed its limits.
func (b *Board) Outcome(id JobID, standalone bool, workers []Worker, now time.Time) [][]byte {
	j := b.jobs[id]
	switch {
	case j == nil || !j.defined && (j.outcome.state == 0 || j.hidden):
		return nil
	case !j.defined:
		return encodeOutcome(j.outcome.outcomeHead, j.outcome.found)
	}
	p, _ := b.Progress(id, workers, now)
	if p.State == Running {
		return nil
	}
	h := outcomeHead{done: p.Done, results: uint64(len(p.Found)), waived: p.Proof == ProofWaived}
	if p.State == Failed {
		h.err, h.errBy = p.Exec.Error, p.Exec.ErrorBy
		for _, r := range p.Failed[:min(len(p.Failed), MaxFailedCells)] {
			h.failed = h.failed.Union(Single(j.cells.index(r.Start)))
		}
	}
	if standalone || j.outcome.standalone() {
		h.submitter, h.definition = j.submitter, j.definition
	}
	return encodeOutcome(h, p.Found)
}

// OutcomeStatus describes one owner's outcome record of a job.
type OutcomeStatus struct {
	Pages      int  // the highest page number plus one; 0 if the owner has no record
	Bytes      int  // of all pages
	Recorded   bool // the job has a record that counts, of any owner
	Counts     bool // it is this owner's, and no End replaces it
	Superseded bool // this owner's record is complete, but does not count
	Matched    bool // another owner's record preserves at least as much
}

// OutcomeStatus describes owner's outcome record of job id.
func (b *Board) OutcomeStatus(id JobID, owner ID) (s OutcomeStatus) {
	j := b.jobs[id]
	if j == nil {
		return s
	}
	s.Recorded = j.outcome.state != 0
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
	s.Counts = j.outcome.owner == owner && !(j.defined && j.closed() && len(j.end.Found) >= len(r.outcome.found))
	s.Superseded = !s.Counts
	for _, other := range j.workers {
		s.Matched = s.Matched || other != r && j.accepts(&other.outcome) && other.outcome.compare(&r.outcome) >= 0
	}
	return s
}

func (b *Board) sayOutcome(j *job, owner ID, n int, value []byte) (err error) {
	r := j.workers[owner]
	delete(r.pages, n)
	page := outcomePage{bytes: len(value), epoch: b.epoch}
	switch {
	case value == nil:
	case n == 0:
		page.head, err = decodeOutcomeHead(value)
	default:
		var e End
		e, err = DecodeEnd(value)
		page.found = e.Found
	}
	if value != nil && err == nil {
		if r.pages == nil {
			r.pages = make(map[int]outcomePage)
		}
		r.pages[n] = page
	}
	err = cmp.Or(err, b.assembleOutcome(j, owner))
	b.chooseOutcome(j)
	return err
}

// assembleOutcome sets the outcome of owner's record if all its pages have arrived, and they are valid for the job.
func (b *Board) assembleOutcome(j *job, owner ID) error {
	r := j.workers[owner]
	r.outcome = outcome{}
	first, ok := r.pages[0]
	if !ok || !j.defined && !first.head.standalone() {
		return nil
	}
	o := outcome{outcomeHead: first.head, owner: owner}
	for _, n := range slices.Sorted(maps.Keys(r.pages)) {
		o.found = append(o.found, r.pages[n].found...)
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
	r.outcome = o
	return nil
}

// defineAlone returns a Board with only the definition that o includes.
func (b *Board) defineAlone(id JobID, o *outcome) (*Board, error) {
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
	switch total := j.def.Range.Len(); {
	case o.done > total:
		return refuse(OutsideJob, "outcome claims %d nonces, the job has %d", o.done, total)
	case j.def.Stop == First && len(o.found) > 0, j.def.Stop == All && o.done == total:
		o.state = Done
	case o.done == total:
		o.state = Exhausted
	case o.failed.Empty():
		return refuse(Malformed, "outcome has neither failed cells nor the whole range")
	default:
		o.state = Failed
	}
	return j.holds("outcome", o.failed)
}

// accepts reports whether o may count. Only its submitter can end a job with shares, since the record has none.
func (j *job) accepts(o *outcome) bool {
	if !j.defined {
		return o.standalone()
	}
	return o.state != 0 && (!j.shares() || o.owner == j.submitter)
}

// chooseOutcome selects the record that counts. A job without a definition is shown as that record describes it.
func (b *Board) chooseOutcome(j *job) {
	j.outcome = outcome{}
	for _, w := range j.ids() {
		if o := &j.workers[w].outcome; j.accepts(o) && (j.outcome.state == 0 || o.compare(&j.outcome) > 0) {
			j.outcome = *o
		}
	}
	switch {
	case j.defined:
	case j.replaced() && j.ended != 0:
		b.listReplaced(j)
	case j.outcome.state != 0:
		alone, _ := b.defineAlone(j.id, &j.outcome) // assembleOutcome has checked it
		alone.jobs[j.id].outcome = j.outcome
		j.frozen, _ = alone.Progress(j.id, nil, time.Time{})
		j.frozen.Keeper, j.ended, j.submitter, j.def = j.outcome.owner, j.outcome.state, j.outcome.submitter, alone.jobs[j.id].def
		b.withdrawn = slices.DeleteFunc(b.withdrawn, func(id JobID) bool { return id == j.id })
	case j.ended != 0 && !slices.Contains(b.withdrawn, j.id):
		b.listWithdrawn(j.id)
	}
}
