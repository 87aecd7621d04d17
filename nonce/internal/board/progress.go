package board

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

func (j *job) proofKind() nonce.Proof {
	switch {
	case !j.shares():
		return nonce.ProofNone
	case len(j.waiver()) > 0 || j.outcome.waived || j.saved.waived:
		return nonce.ProofWaived
	}
	return nonce.ProofShares
}

// Jobs returns the jobs that are defined or, unless attached, were recently withdrawn, sorted by submission time and then by ID.
func (b *Board) Jobs() []nonce.JobID {
	var ids []nonce.JobID
	for id, j := range b.jobs {
		if j.defined || j.ended != 0 && !j.replaced() {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(x, y nonce.JobID) int {
		return cmp.Or(b.jobs[x].def.Submitted.Compare(b.jobs[y].def.Submitted), x.Compare(y))
	})
	return ids
}

// Job returns the definition and submitter of a job; ok is false if it is not defined.
func (b *Board) Job(id nonce.JobID) (def nonce.Job, submitter nonce.ID, ok bool) {
	j := b.jobs[id]
	if j == nil || !j.defined {
		return nonce.Job{}, nonce.ID{}, false
	}
	return j.def, j.submitter, true
}

// Submitter returns the submitter of a job, also of a withdrawn one, or the zero ID if it is unknown.
func (b *Board) Submitter(id nonce.JobID) nonce.ID {
	if j := b.jobs[id]; j != nil {
		return j.submitter
	}
	return nonce.ID{}
}

// Problem returns the Problem of a job, or nil if it is not defined.
func (b *Board) Problem(id nonce.JobID) nonce.Problem {
	if j := b.jobs[id]; j != nil {
		return j.problem
	}
	return nil
}

// Progress returns the progress of job id at now, given the live workers; ok is false for an unknown job. The rates are left at 0 for
// the caller to fill in.
func (b *Board) Progress(id nonce.JobID, workers []nonce.Worker, now time.Time) (p nonce.Progress, ok bool) {
	j := b.jobs[id]
	switch {
	case j == nil || !j.defined && j.ended == 0:
		return nonce.Progress{}, false
	case !j.defined:
		p = j.frozen
		p.Failed, p.Found = slices.Clone(p.Failed), slices.Clone(p.Found)
		p.Left, p.Outvoted = slices.Clone(p.Left), slices.Clone(p.Outvoted)
		return p, true
	}
	v := j.look(nonce.ID{}, workers, now)
	done, reported := numbersIn(j.cells, j.done), numbersIn(j.cells, j.reported)
	p = nonce.Progress{
		ID: id, Name: j.def.Name, Kind: j.def.Kind, Submitter: j.submitter, Range: j.def.Range, Target: j.def.Target,
		Stop: j.def.Stop, Cell: j.def.Cell, Cells: j.cells.Count(), Submitted: j.def.Submitted,
		State: j.verdict(v), Done: max(done, j.end.Done, j.outcome.done), Total: j.def.Range.Len(),
		Duplicates: j.claimed + j.onlySaved - reported, Found: j.found(),
		Priority: j.def.Weight(), Proof: j.proofKind(),
	}
	if p.State == nonce.Running {
		p.Leased, p.Map = numbersIn(j.cells, v.leased), v.rangeMap(p.Found)
		p.WaitsFor = v.awaitedWorkers()
		for _, m := range v.participants {
			if !m.lease.Empty() {
				p.Workers++
			}
		}
		if p.Unconfirmed = reported - done; p.Workers == 0 {
			p.Waiting = v.waiting(workers)
		}
	}
	if isUnfinished(p.State) {
		p.Done = max(p.Done, numbersIn(j.cells, j.searched()))
		j.describeLeft(&p)
	}
	failed := v.failed()
	if v.program != nil {
		v.describeProgram(&p)
		failed = failed.lowest(MaxFailedCells)
	}
	for c := range failed.Values() {
		p.Failed = append(p.Failed, j.cells.At(c))
	}
	return p, true
}

// End returns the end record that submitter should publish for its job id. ok is false if the job is running, failed or canceled, if
// the workers found more than MaxEnd results or MaxValue bytes of them, if they disagreed, or if the published record is up to date. The
// record is published again if more finished work becomes known.
func (b *Board) End(id nonce.JobID, submitter nonce.ID) (e End, ok bool) {
	j := b.jobs[id]
	if j == nil || !j.defined || j.submitter != submitter || j.over() == 0 {
		return End{}, false
	}
	if isUnfinished(j.over()) || j.hits > MaxEnd || j.isList() || !j.disputes().Empty() { // only an outcome record can hold these
		return End{}, false
	}
	e = End{Done: max(numbersIn(j.cells, j.done), j.end.Done, j.outcome.done), Found: j.found()}
	return e, (e.Done > j.end.Done || len(e.Found) > len(j.end.Found)) && len(e.Found) <= MaxEnd && len(EncodeEnd(e)) <= MaxValue
}

// Rest returns the done cells that worker must keep publishing for job id once the submitter has published the end record. These are the
// cells that other workers also finished, which count as duplicates, limited to one segment. ok is false until the end record shows that
// the job is over and includes all of worker's results.
func (b *Board) Rest(id nonce.JobID, worker nonce.ID) (twice RangeSet, ok bool) {
	j := b.jobs[id]
	if j == nil || !j.defined || j.workers[worker] == nil || !j.closed() {
		return RangeSet{}, false
	}
	j.tally()
	me := j.workers[worker]
	if j.program() != nil {
		return RangeSet{}, true // a cell without its results would contradict the other workers
	}
	for _, r := range me.verified {
		if !slices.ContainsFunc(j.end.Found, func(kept nonce.Result) bool { return kept.Nonce == r.Nonce }) {
			return RangeSet{}, false
		}
	}
	alone := me.done
	for _, r := range j.workers {
		if r != me {
			alone = alone.Subtract(r.done)
		}
	}
	twice = me.done.Subtract(alone)
	for len(EncodeDone(Segment{Cells: twice})) > MaxSegment {
		twice.runs = twice.runs[:len(twice.runs)/2]
	}
	return twice, true
}

// Results returns the number of verified results of job id: the sum over its workers, or the number in the end record if that is larger.
func (b *Board) Results(id nonce.JobID) int {
	if j := b.jobs[id]; j != nil {
		return max(j.hits+len(j.saved.found), len(j.end.Found), len(j.outcome.found))
	}
	return 0
}

// State returns the status of job id, or 0 if the job is unknown.
func (b *Board) State(id nonce.JobID, workers []nonce.Worker, now time.Time) nonce.State {
	j := b.jobs[id]
	switch {
	case j == nil:
		return 0
	case !j.defined:
		return j.ended
	}
	if s := j.over(); s != 0 {
		return s
	}
	return j.verdict(j.look(nonce.ID{}, workers, now))
}

// over returns the state of a defined job if no live worker can change it any more, and otherwise 0.
func (j *job) over() nonce.State {
	s := j.reached()
	if (s == nonce.Done || s == nonce.Exhausted) && j.split() {
		return nonce.Failed
	}
	return s
}

// reached is over without regard to disputes.
func (j *job) reached() nonce.State {
	j.tally()
	switch {
	case j.def.Stop == nonce.First && j.hits+len(j.end.Found)+len(j.saved.found) > 0:
		return nonce.Done
	case !j.closed() && !j.done.covers(allCells(j.cells)):
		if !j.outcome.ends() {
			return 0
		}
		return j.outcome.state
	case j.def.Stop == nonce.First:
		return nonce.Exhausted
	}
	return nonce.Done
}

// closed reports whether the submitter's end record alone shows that a defined job is over.
func (j *job) closed() bool {
	return j.end.Done == j.def.Range.Len() || j.def.Stop == nonce.First && len(j.end.Found) > 0
}

// state returns the state of a defined job.
func (j *job) state(v view) nonce.State {
	if s := j.over(); s != 0 {
		return s
	}
	if failed := v.failed(); !failed.Empty() && j.done.Union(failed).covers(allCells(j.cells)) || v.broken(failed) {
		return nonce.Failed
	}
	return nonce.Running
}

// failed returns the cells that too many workers died holding and that no worker is scanning.
func (v view) failed() RangeSet {
	if isUnfinished(v.j.over()) {
		return v.j.outcome.failed.Subtract(v.j.done)
	}
	if v.program != nil {
		return v.failedRuns()
	}
	var cells []nonce.Range
	for c, lost := range v.lost {
		if len(lost) >= maxLosses && !v.leased.Contains(c) {
			cells = append(cells, nonce.Range{Start: c, End: c + 1})
		}
	}
	return NewRangeSet(cells...)
}

// found returns the verified results from workers and from the end and outcome records, sorted by nonce and without duplicates.
func (j *job) found() []nonce.Result {
	var all []nonce.Result
	switch {
	case j.isList():
		return nil
	case j.program() != nil:
		for _, c := range slices.Sorted(maps.Keys(j.agreed.results)) {
			all = append(all, j.agreed.results[c]...)
		}
	default:
		for _, r := range j.workers {
			all = append(all, r.verified...)
		}
		slices.SortFunc(all, func(a, b nonce.Result) int { return a.Worker.Compare(b.Worker) })
		all = slices.Concat(j.outcome.found, j.saved.found, all)
	}
	return uniqueResults(append(all, j.end.Found...))
}

// Said returns the records that worker has published for job id, from which a restarted worker resumes. ended reports whether it has
// published an end record. A segment is empty while some of its results are missing, because its cells must then be searched again.
func (b *Board) Said(id nonce.JobID, worker nonce.ID) (lease Lease, hasLease bool, segments map[int]RangeSet, found []nonce.Result, ended bool) {
	j := b.jobs[id]
	if j == nil || j.workers[worker] == nil {
		return Lease{}, false, nil, nil, false
	}
	r := j.workers[worker]
	segments = make(map[int]RangeSet, len(r.segments))
	for n, s := range r.segments {
		if segments[n] = s.Cells; !r.hasResultsOf(&s.Segment) {
			segments[n] = RangeSet{}
		}
	}
	return r.lease, r.hasLease, segments, slices.Clone(r.found), r.hasEnd
}

// Segment returns the segment that worker has published under k, or the zero Segment. The caller must not modify its shares.
func (b *Board) Segment(worker nonce.ID, k Key) Segment {
	if j := b.jobs[k.Job]; j != nil && j.workers[worker] != nil {
		return j.workers[worker].segments[k.Segment].Segment
	}
	return Segment{}
}

// Has reports whether owner has published the status or waiver k.
func (b *Board) Has(owner nonce.ID, k Key) bool {
	j := b.jobs[k.Job]
	if j == nil || j.workers[owner] == nil {
		return false
	}
	r := j.workers[owner]
	return k.Part == PartStatus && r.hasStatus || k.Part == PartWaiver && r.waiver != nil
}

// WorksOn returns the jobs, defined or not, for which worker has published a record, sorted by ID.
func (b *Board) WorksOn(worker nonce.ID) []nonce.JobID {
	var ids []nonce.JobID
	for id, j := range b.jobs {
		if j.workers[worker] != nil {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, nonce.JobID.Compare)
	return ids
}
