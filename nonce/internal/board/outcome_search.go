package board

// This file holds the partial outcome records of searches. They keep the cells and results of departed workers while the job goes on.
// They have nothing of the remaining workers, whose cells must be searched again if they are revoked, so all of them count together.

import (
	"cmp"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

// These keep a page within MaxValue. The cells of one worker can alternate with those of others, so they may need several pages.
const (
	sharesPerPage   = 4096 // of up to ten bytes, and a third more in base64
	cellRunsPerPage = 2048
)

// savedProgress is the union of the partial records of a search.
type savedProgress struct {
	cells  RangeSet
	found  []nonce.Result // sorted by nonce, without duplicates
	waived bool
}

// savedPageJSON is a page with one of these fields.
type savedPageJSON struct {
	Cells    string `json:"cells,omitempty"`
	Disputed string `json:"disputed,omitempty"`
	Shares   string `json:"shares,omitempty"`
}

// PartialOutcome returns the pages of the record with which heir keeps what departed, whose keys are about to go, has contributed to a
// search. They are nil if there is nothing to keep. applies is false if the job needs the record that Outcome returns instead.
func (b *Board) PartialOutcome(id nonce.JobID, heir, departed nonce.ID, workers []nonce.Worker, now time.Time) (pages [][]byte, applies bool) {
	j := b.jobs[id]
	switch {
	case j == nil, !j.defined, !j.def.SavesProgress, j.program() != nil:
		return nil, false
	case departed == j.submitter, j.closed(), j.outcome.ends():
		return nil, false
	case b.State(id, workers, now).Over() && !j.needsProof(heir):
		return nil, false
	}
	r := j.workers[departed]
	if r == nil || r.done.Empty() && len(r.verified) == 0 && !r.outcome.partial {
		return nil, true
	}
	cells := j.saved.cells
	if !r.disregarded {
		cells = cells.Union(r.done.intersect(j.done))
	}
	if submitter := j.workers[j.submitter]; submitter != nil && heir != j.submitter {
		cells = cells.Subtract(submitter.outcome.cells) // those last as long as the job
	}
	found := uniqueResults(slices.Concat(j.saved.found, r.verified))
	h := outcomeHead{partial: true, results: uint64(len(found))}
	var shares []uint64
	if j.needsProof(heir) {
		cells, shares = j.provable(cells, r)
	} else {
		h.waived = j.proofKind() == nonce.ProofWaived
	}
	pages = append(resultPages(found), cellPages(cells)...)
	for page := range slices.Chunk(shares, sharesPerPage) {
		pages = append(pages, encode(savedPageJSON{Shares: encodeShares(page)}))
	}
	h.done = numbersIn(j.cells, cells)
	return encodeSummed(h, pages), true
}

// cellPages returns the pages of an outcome record that list its done cells.
func cellPages(cells RangeSet) (pages [][]byte) {
	for runs := range slices.Chunk(cells.runs, cellRunsPerPage) {
		pages = append(pages, encode(savedPageJSON{Cells: NewRangeSet(runs...).String()}))
	}
	return pages
}

// needsProof reports whether a record of owner counts only with the shares of its cells.
func (j *job) needsProof(owner nonce.ID) bool { return j.shares() && owner != j.submitter }

// provable returns those of cells that the departing worker with record r or a partial record has proved, and their shares.
func (j *job) provable(cells RangeSet, r *record) (proved RangeSet, shares []uint64) {
	proved = r.proved
	for _, s := range r.segments {
		shares = append(shares, s.proof.shares...)
	}
	for _, other := range j.workers {
		if len(other.outcome.shares) > 0 {
			proved, shares = proved.Union(other.outcome.cells), append(shares, other.outcome.shares...)
		}
	}
	proved = proved.intersect(cells)
	shares = slices.DeleteFunc(shares, func(n uint64) bool { return !proved.Contains(j.cells.Index(n)) })
	slices.Sort(shares)
	return proved, slices.Compact(shares)
}

// checkPartialSearch verifies a partial record of a search. Its shares must pass the tests for those of a worker.
// The shares in known are not hashed again.
func (j *job) checkPartialSearch(o *outcome, known []uint64) error {
	if !j.def.SavesProgress {
		return refuse(nonce.Malformed, "the job does not allow partial outcomes")
	}
	if !j.needsProof(o.owner) {
		return nil
	}
	s := segment{Cells: o.cells, HasShares: true}
	for _, page := range o.body {
		if len(s.Shares) > 0 && len(page.shares) > 0 && page.shares[0] <= s.Shares[len(s.Shares)-1] {
			return refuse(nonce.Malformed, "the shares of an outcome do not ascend")
		}
		s.Shares = append(s.Shares, page.shares...)
	}
	if err := j.prove(&s, known); err != nil {
		return err
	}
	if !o.cells.Subtract(s.proof.cells).Empty() || j.tooFewShares(uint64(len(s.Shares)), o.cells) {
		return refuse(nonce.FalseShare, "outcome has too few shares for its %d cells", o.cells.Len())
	}
	o.shares, o.waived = s.Shares, false
	return nil
}

// collectSaved brings j.saved up to date with the partial records.
func (j *job) collectSaved() {
	var saved savedProgress
	for _, w := range j.ids() {
		if o := &j.workers[w].outcome; j.savesWith(o) {
			saved.cells, saved.found = saved.cells.Union(o.cells), append(saved.found, o.found...)
			saved.waived = saved.waived || o.waived
		}
	}
	if !j.saved.cells.Empty() || !saved.cells.Empty() {
		j.changed, j.shrunk = true, true
	}
	saved.found = uniqueResults(saved.found)
	j.saved = saved
}

// savesWith reports whether o is a partial record of the defined search j.
func (j *job) savesWith(o *outcome) bool { return j.defined && o.partial && j.program() == nil }

// describeSaved completes the status of a partial record of a search.
func (j *job) describeSaved(o *outcome, s *OutcomeStatus) {
	switch {
	case j.closed():
		s.Superseded = len(j.end.Found) >= len(o.found)
	case j.outcome.ends():
		s.Superseded = len(j.outcome.found) >= len(o.found)
	}
	for _, r := range j.workers {
		other := &r.outcome
		if o.owner == j.submitter || other == o || !other.partial || !other.includes(o) {
			continue
		}
		winsTie := other.owner == j.submitter || other.owner.Compare(o.owner) < 0
		s.Matched, s.Superseded = true, s.Superseded || winsTie || !o.includes(other)
	}
	s.Recorded, s.Counts = true, !s.Superseded
}

// includes reports whether the partial record o preserves all that other does.
func (o *outcome) includes(other *outcome) bool {
	return other.cells.Subtract(o.cells).Empty() && len(o.found) >= len(other.found)
}

// uniqueResults sorts results by nonce, and keeps the first one of each nonce.
func uniqueResults(results []nonce.Result) []nonce.Result {
	slices.SortStableFunc(results, func(a, b nonce.Result) int { return cmp.Compare(a.Nonce, b.Nonce) })
	return slices.CompactFunc(results, func(a, b nonce.Result) bool { return a.Nonce == b.Nonce })
}
