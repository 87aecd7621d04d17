package nonce

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// State is the status of a job.
type State uint8

const (
	// Unknown means that this node lacks the job's kind, and so can verify neither its results nor its end.
	Unknown State = iota
	// Running means that work remains.
	Running
	// Done means that a job with Stop First has a verified result, or that one with Stop All has been searched completely.
	Done
	// Exhausted means that a job with Stop First has been searched completely without a result.
	Exhausted
	// Canceled means that the submitter stopped the job before it ended, or has gone.
	Canceled
	// Failed means that the only remaining cells are ones that several workers died holding or, in an exec job, that have failed.
	// An exec job also fails if its workers are split; see ProgramProgress.Split.
	Failed
)

func (s State) String() string {
	switch s {
	case Running:
		return "running"
	case Done:
		return "done"
	case Exhausted:
		return "exhausted"
	case Canceled:
		return "canceled"
	case Failed:
		return "failed"
	}
	return "unknown"
}

// Over reports whether a job in this state has ended, or cannot be followed on this node.
func (s State) Over() bool { return s != Running }

// Progress is a job as one node sees it. The caller owns its slices.
type Progress struct {
	ID         JobID
	Name       string
	Kind       string
	Submitter  ID
	Range      Range
	Target     Target
	Stop       Stop
	Cell       uint64    // maximum nonces per cell
	Cells      uint64    // total number of cells
	Submitted  time.Time // as claimed by the submitter
	State      State
	Done       uint64   // nonces searched
	Total      uint64   // nonces in Range
	Leased     uint64   // nonces in cells that workers hold now
	Duplicates uint64   // nonces that more than one worker has searched, counted once for each worker after the first
	Workers    int      // workers that hold cells now
	Failed     []Range  // cells abandoned after 3 workers died holding them, in order
	Found      []Result // verified results, sorted by nonce; a nonce found by several workers is credited to the lowest ID; none in a list
	Rate       float64  // nonces per second searched by this node over the last 10 s
	// NetworkRate is the nonces per second searched by all workers, over the last 10 s or 8 cells, whichever is longer. It is 0 once the
	// job has ended.
	NetworkRate float64
	Priority    int // 1 to MaxPriority
	Proof       Proof
	Unconfirmed uint64 // nonces in reported cells that do not count until another worker has scanned them
	Waiting     Waiting
	Exec        ProgramProgress // zero except in exec jobs
	// Map divides the range of a running job into up to 128 parts of about equal size, and has a character such as MapDone for each. It is
	// empty once the job has ended.
	Map string
	// Keeper is the node that publishes the outcome of a job whose submitter has gone, and can remove it. It is zero for other jobs.
	Keeper ID
	// WaitsFor are the workers that hold the last cells of a running job, sorted. It is empty while cells are open.
	WaitsFor []ID
	// Left are the nonces that a failed or canceled job with a range has not searched, in order, with adjacent ranges merged.
	Left []Range
	// LeftCells is the number of cells or items that a failed or canceled job has not completed.
	LeftCells uint64
	// Running are the runs under way in an exec job, in the order of their cells. Only Range, Item, State and Worker are set.
	Running []Output
	// Outvoted are up to 64 workers of a verified exec job whose report of a disputed cell did not count, sorted.
	Outvoted []ID
}

// Proof is the evidence that the cells of a job were scanned.
type Proof string

const (
	// ProofNone means that the job does not use shares.
	ProofNone Proof = "none"
	// ProofShares means that each cell needs shares or a second worker.
	ProofShares Proof = "shares"
	// ProofWaived means that the submitter accepted some cells without shares, because no worker could confirm them.
	ProofWaived Proof = "waived"
)

func (j *job) proofKind() Proof {
	switch {
	case !j.shares():
		return ProofNone
	case len(j.waiver()) > 0 || j.outcome.waived || j.saved.waived:
		return ProofWaived
	}
	return ProofShares
}

// Jobs returns the jobs that are defined or, unless attached, were recently withdrawn, sorted by submission time and then by ID.
func (b *Board) Jobs() []JobID {
	var ids []JobID
	for id, j := range b.jobs {
		if j.defined || j.ended != 0 && !j.replaced() {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(x, y JobID) int {
		return cmp.Or(b.jobs[x].def.Submitted.Compare(b.jobs[y].def.Submitted), x.Compare(y))
	})
	return ids
}

// Job returns the definition and submitter of a job; ok is false if it is not defined.
func (b *Board) Job(id JobID) (def Job, submitter ID, ok bool) {
	j := b.jobs[id]
	if j == nil || !j.defined {
		return Job{}, ID{}, false
	}
	return j.def, j.submitter, true
}

// Submitter returns the submitter of a job, also of a withdrawn one, or the zero ID if it is unknown.
func (b *Board) Submitter(id JobID) ID {
	if j := b.jobs[id]; j != nil {
		return j.submitter
	}
	return ID{}
}

// Problem returns the Problem of a job, or nil if it is not defined.
func (b *Board) Problem(id JobID) Problem {
	if j := b.jobs[id]; j != nil {
		return j.problem
	}
	return nil
}

// Progress returns the progress of job id at now, given the live workers; ok is false for an unknown job. The rates are left at 0 for
// the caller to fill in.
func (b *Board) Progress(id JobID, workers []Worker, now time.Time) (p Progress, ok bool) {
	j := b.jobs[id]
	switch {
	case j == nil || !j.defined && j.ended == 0:
		return Progress{}, false
	case !j.defined:
		p = j.frozen
		p.Failed, p.Found = slices.Clone(p.Failed), slices.Clone(p.Found)
		p.Left, p.Outvoted = slices.Clone(p.Left), slices.Clone(p.Outvoted)
		return p, true
	}
	v := j.look(ID{}, workers, now)
	done, reported := j.cells.numbers(j.done), j.cells.numbers(j.reported)
	p = Progress{
		ID: id, Name: j.def.Name, Kind: j.def.Kind, Submitter: j.submitter, Range: j.def.Range, Target: j.def.Target,
		Stop: j.def.Stop, Cell: j.def.Cell, Cells: j.cells.Count(), Submitted: j.def.Submitted,
		State: j.verdict(v), Done: max(done, j.end.Done, j.outcome.done), Total: j.def.Range.Len(),
		Duplicates: j.claimed + j.onlySaved - reported, Found: j.found(),
		Priority: j.def.Weight(), Proof: j.proofKind(),
	}
	if p.State == Running {
		p.Leased, p.Map = j.cells.numbers(v.leased), v.rangeMap(p.Found)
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
	if p.State.unfinished() {
		p.Done = max(p.Done, j.cells.numbers(j.searched()))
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
func (b *Board) End(id JobID, submitter ID) (e End, ok bool) {
	j := b.jobs[id]
	if j == nil || !j.defined || j.submitter != submitter || j.over() == 0 {
		return End{}, false
	}
	if j.over().unfinished() || j.hits > MaxEnd || j.isList() || !j.disputes().Empty() { // only an outcome record can hold these
		return End{}, false
	}
	e = End{Done: max(j.cells.numbers(j.done), j.end.Done, j.outcome.done), Found: j.found()}
	return e, (e.Done > j.end.Done || len(e.Found) > len(j.end.Found)) && len(e.Found) <= MaxEnd && len(EncodeEnd(e)) <= MaxValue
}

// Rest returns the done cells that worker must keep publishing for job id once the submitter has published the end record. These are the
// cells that other workers also finished, which count as duplicates, limited to one segment. ok is false until the end record shows that
// the job is over and includes all of worker's results.
func (b *Board) Rest(id JobID, worker ID) (twice RangeSet, ok bool) {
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
		if !slices.ContainsFunc(j.end.Found, func(kept Result) bool { return kept.Nonce == r.Nonce }) {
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
func (b *Board) Results(id JobID) int {
	if j := b.jobs[id]; j != nil {
		return max(j.hits+len(j.saved.found), len(j.end.Found), len(j.outcome.found))
	}
	return 0
}

// State returns the status of job id, or 0 if the job is unknown.
func (b *Board) State(id JobID, workers []Worker, now time.Time) State {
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
	return j.verdict(j.look(ID{}, workers, now))
}

// over returns the state of a defined job if no live worker can change it any more, and otherwise 0.
func (j *job) over() State {
	s := j.reached()
	if (s == Done || s == Exhausted) && j.split() {
		return Failed
	}
	return s
}

// reached is over without regard to disputes.
func (j *job) reached() State {
	j.tally()
	switch {
	case j.def.Stop == First && j.hits+len(j.end.Found)+len(j.saved.found) > 0:
		return Done
	case !j.closed() && !j.done.covers(j.cells.run()):
		if !j.outcome.ends() {
			return 0
		}
		return j.outcome.state
	case j.def.Stop == First:
		return Exhausted
	}
	return Done
}

// closed reports whether the submitter's end record alone shows that a defined job is over.
func (j *job) closed() bool {
	return j.end.Done == j.def.Range.Len() || j.def.Stop == First && len(j.end.Found) > 0
}

// state returns the state of a defined job.
func (j *job) state(v view) State {
	if s := j.over(); s != 0 {
		return s
	}
	if failed := v.failed(); !failed.Empty() && j.done.Union(failed).covers(j.cells.run()) || v.broken(failed) {
		return Failed
	}
	return Running
}

// failed returns the cells that too many workers died holding and that no worker is scanning.
func (v view) failed() RangeSet {
	if v.j.over().unfinished() {
		return v.j.outcome.failed.Subtract(v.j.done)
	}
	if v.program != nil {
		return v.failedRuns()
	}
	var cells []Range
	for c, lost := range v.lost {
		if len(lost) >= maxLosses && !v.leased.Contains(c) {
			cells = append(cells, Range{Start: c, End: c + 1})
		}
	}
	return NewRangeSet(cells...)
}

// found returns the verified results from workers and from the end and outcome records, sorted by nonce and without duplicates.
func (j *job) found() []Result {
	var all []Result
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
		slices.SortFunc(all, func(a, b Result) int { return a.Worker.Compare(b.Worker) })
		all = slices.Concat(j.outcome.found, j.saved.found, all)
	}
	return uniqueResults(append(all, j.end.Found...))
}

// Said returns the records that worker has published for job id, from which a restarted worker resumes. ended reports whether it has
// published an end record. A segment is empty while some of its results are missing, because its cells must then be searched again.
func (b *Board) Said(id JobID, worker ID) (lease Lease, hasLease bool, segments map[int]RangeSet, found []Result, ended bool) {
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
func (b *Board) Segment(worker ID, k Key) Segment {
	if j := b.jobs[k.Job]; j != nil && j.workers[worker] != nil {
		return j.workers[worker].segments[k.Segment].Segment
	}
	return Segment{}
}

// Has reports whether owner has published the status or waiver k.
func (b *Board) Has(owner ID, k Key) bool {
	j := b.jobs[k.Job]
	if j == nil || j.workers[owner] == nil {
		return false
	}
	r := j.workers[owner]
	return k.Part == PartStatus && r.hasStatus || k.Part == PartWaiver && r.waiver != nil
}

// WorksOn returns the jobs, defined or not, for which worker has published a record, sorted by ID.
func (b *Board) WorksOn(worker ID) []JobID {
	var ids []JobID
	for id, j := range b.jobs {
		if j.workers[worker] != nil {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, JobID.Compare)
	return ids
}
