package board

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

// Limits on the state that a Board keeps for one owner.
const (
	MaxJobs       = 128  // jobs defined by one submitter
	MaxWorkerJobs = 1024 // jobs for which one worker has published keys
	maxWithdrawn  = 256  // withdrawn jobs that are kept for display
)

// Change describes the effect of an applied value.
type Change struct {
	Job     nonce.JobID
	Part    Part // 0 if this version does not know the part
	Changed bool // the Board's results may have changed
}

// Board is this node's view of all jobs. It is not safe for concurrent use.
//
// Its memory use is proportional to the number of keys applied, which is bounded for each owner.
type Board struct {
	kinds     nonce.Kinds
	jobs      map[nonce.JobID]*job
	unknown   map[nonce.JobID]unknownJob
	defines   map[nonce.ID]int // number of defined jobs per submitter
	works     map[nonce.ID]int // number of jobs in which each worker has a record
	withdrawn []nonce.JobID    // jobs kept after their definition was deleted, oldest first
	replaced  []nonce.JobID    // the same for attached jobs
	epoch     uint64           // epoch of the current snapshot; see BeginSnapshot
	refused   map[nonce.Reason]uint64
	contact   nonce.Contact
	appended  appendedPage
}

// NewBoard returns an empty Board that accepts jobs of the given kinds.
func NewBoard(kinds nonce.Kinds) *Board {
	return &Board{
		kinds:   kinds,
		jobs:    make(map[nonce.JobID]*job),
		unknown: make(map[nonce.JobID]unknownJob),
		defines: make(map[nonce.ID]int),
		works:   make(map[nonce.ID]int),
		refused: make(map[nonce.Reason]uint64),
	}
}

// Apply applies the value that owner has published under key; a nil value means that the key was deleted. If the value is rejected,
// Apply withdraws the owner's previous value for that key, counts the rejection and returns a *refusedError. Valid results are accepted
// even if other results in the same value are rejected.
func (b *Board) Apply(owner nonce.ID, key string, value []byte, now time.Time) (Change, error) {
	k, err := ParseKey(key)
	if err != nil {
		return Change{}, b.count(err)
	}
	c := Change{Job: k.Job, Part: k.Part}
	switch {
	case k.Part == 0:
		return c, nil
	case k.Part == PartDefinition:
		c.Changed, err = b.sayDefinition(owner, k.Job, value, now)
	default:
		c.Changed, err = b.say(owner, k, value, now)
	}
	return c, b.count(err)
}

// Refused returns the number of rejected values by reason, in a new map.
func (b *Board) Refused() map[nonce.Reason]uint64 { return maps.Clone(b.refused) }

func (b *Board) count(err error) error {
	if r, ok := errors.AsType[*refusedError](err); ok {
		b.refused[r.Reason]++
	}
	return err
}

// BeginSnapshot starts a snapshot. The caller then applies every existing key again and calls EndSnapshot.
func (b *Board) BeginSnapshot() { b.epoch++ }

// EndSnapshot withdraws every key that has not been applied since BeginSnapshot, except self's keys as a worker, which do not come from
// snapshots.
func (b *Board) EndSnapshot(self nonce.ID, now time.Time) {
	for id, u := range b.unknown {
		if u.epoch != b.epoch {
			b.dropUnknown(u.Submitter, id)
		}
	}
	for _, id := range slices.SortedFunc(maps.Keys(b.jobs), nonce.JobID.Compare) {
		j := b.jobs[id]
		if j == nil {
			continue // evicted from b.withdrawn by an earlier iteration
		}
		if j.defined && j.epoch != b.epoch { // before the workers' records, which determine how the job ended
			b.withdraw(j.submitter, id, now)
		}
		for _, w := range j.ids() {
			if w == self {
				continue
			}
			for _, k := range b.stale(j, j.workers[w]) {
				b.say(w, k, nil, now) // a deletion is never refused
			}
		}
	}
}

// stale returns the keys of record r that were missing from the current snapshot.
func (b *Board) stale(j *job, r *record) []Key {
	var keys []Key
	if r.hasLease && r.leaseEpoch != b.epoch {
		keys = append(keys, Key{Job: j.id, Part: PartLease})
	}
	if r.hasFound && r.foundEpoch != b.epoch {
		keys = append(keys, Key{Job: j.id, Part: PartFound})
	}
	if r.hasEnd && r.endEpoch != b.epoch {
		keys = append(keys, Key{Job: j.id, Part: PartEnd})
	}
	if r.hasStatus && r.statusEpoch != b.epoch {
		keys = append(keys, Key{Job: j.id, Part: PartStatus})
	}
	if r.waiver != nil && r.waiverEpoch != b.epoch {
		keys = append(keys, Key{Job: j.id, Part: PartWaiver})
	}
	for _, n := range slices.Sorted(maps.Keys(r.segments)) {
		if r.segments[n].epoch != b.epoch {
			keys = append(keys, Key{Job: j.id, Part: PartDone, Segment: n})
		}
	}
	for _, n := range slices.Sorted(maps.Keys(r.pages)) {
		if r.pages[n].epoch != b.epoch {
			keys = append(keys, Key{Job: j.id, Part: PartOutcome, Segment: n})
		}
	}
	for _, n := range slices.Sorted(maps.Keys(r.journal.pages)) {
		if r.journal.pages[n].epoch != b.epoch {
			keys = append(keys, Key{Job: j.id, Part: PartJournal, Segment: n})
		}
	}
	for _, n := range slices.Sorted(maps.Keys(r.input)) {
		if r.input[n].epoch != b.epoch {
			keys = append(keys, Key{Job: j.id, Part: PartInput, Segment: n})
		}
	}
	return keys
}

// sayDefinition applies the key of a definition. A value that is rejected still replaces the previous one.
func (b *Board) sayDefinition(owner nonce.ID, id nonce.JobID, value []byte, now time.Time) (changed bool, err error) {
	wasUnknown := b.dropUnknown(owner, id)
	if value != nil {
		if changed, err = b.define(owner, id, value, now); err == nil {
			return changed, nil
		}
	}
	_, isUnknown := b.unknown[id]
	return b.withdraw(owner, id, now) || wasUnknown != isUnknown, err
}

// define applies the definition of a job. The job ID is a hash of the definition, so a repeated definition must be
// identical.
func (b *Board) define(owner nonce.ID, id nonce.JobID, value []byte, now time.Time) (bool, error) {
	if j := b.jobs[id]; j != nil && j.defined && j.submitter == owner && nonce.NewJobID(owner, value) == id {
		j.epoch = b.epoch
		return false, nil
	}
	if len(value) > MaxValue {
		return false, refuse(nonce.TooLarge, "definition has %d bytes, at most %d", len(value), MaxValue)
	}
	if got := nonce.NewJobID(owner, value); got != id {
		return false, refuse(nonce.WrongID, "definition by %v has the job ID %v, not %v", owner, got, id)
	}
	if b.defines[owner] >= MaxJobs {
		return false, refuse(nonce.TooManyJobs, "%v has %d jobs defined already", owner, MaxJobs)
	}
	def, err := decodeJob(value)
	if err != nil {
		return false, err
	}
	kind, err := b.kinds.Find(def.Kind)
	if err != nil {
		b.noteUnknown(owner, id, def)
		return false, refuse(nonce.UnknownKind, "%v", err)
	}
	problem, err := kind.Open(&def)
	if err != nil {
		return false, refuse(nonce.BadDefinition, "%v", err)
	}
	j := b.job(id)
	j.defined, j.epoch, j.ended, j.frozen, j.hidden = true, b.epoch, 0, nonce.Progress{}, false
	j.submitter, j.def, j.problem, j.cells, j.first = owner, def, problem, def.Cells(), now
	j.shareProblem, j.changed, j.definition = openShares(kind, &def), true, slices.Clone(value)
	b.withdrawn = slices.DeleteFunc(b.withdrawn, func(w nonce.JobID) bool { return w == id })
	b.defines[owner]++
	for _, w := range j.ids() {
		r := j.workers[w]
		if err := j.holds("lease", r.lease.Cells, r.lease.Lost, r.lease.Program.Failures[0]); err != nil {
			r.hasLease, r.lease = false, Lease{}
			b.count(err)
		}
		for n, s := range r.segments {
			if err := j.holds("segment", s.Cells); err != nil {
				delete(r.segments, n)
				b.count(err)
				continue
			}
			b.count(j.prove(&s, nil))
			r.segments[n] = s
		}
		b.count(b.verify(j, w))
		b.count(b.assembleOutcome(j, w))
		j.changed, r.changed, r.newInput = true, now, true
		b.tidy(j, w)
	}
	b.count(b.keep(j))
	b.chooseOutcome(j, now)
	return true, nil
}

// withdraw removes a job's definition if owner submitted it. That cancels the job unless it has already ended.
func (b *Board) withdraw(owner nonce.ID, id nonce.JobID, now time.Time) bool {
	j := b.jobs[id]
	if j == nil || !j.defined || j.submitter != owner {
		return false
	}
	j.frozen, _ = b.Progress(id, nil, now)
	j.frozenOutputs = j.look(nonce.ID{}, nil, now).withoutResults()
	if j.ended = j.frozen.State; j.ended == nonce.Running || j.ended == nonce.Failed {
		j.ended = nonce.Canceled
		j.describeLeft(&j.frozen)
	}
	j.frozen.Running = nil
	j.frozen.State, j.frozen.Leased, j.frozen.Workers, j.frozen.Waiting, j.frozen.Map = j.ended, 0, 0, nonce.Waiting{}, ""
	j.noteRemoval()
	j.defined, j.problem, j.done, j.claimed, j.hits = false, nil, RangeSet{}, 0, 0
	j.end, j.shareProblem, j.reported, j.agreed = End{}, nil, RangeSet{}, agreement{}
	for _, r := range j.workers {
		r.done, r.verified, r.nonces, r.shareTally = RangeSet{}, nil, 0, shareTally{}
	}
	release(b.defines, owner)
	j.definition, j.items = nil, nil
	b.chooseOutcome(j, now)
	return true
}

// listWithdrawn keeps a job without a definition for display, and forgets the oldest one beyond the limit.
func (b *Board) listWithdrawn(id nonce.JobID) {
	b.withdrawn = append(b.withdrawn, id)
	b.trimWithdrawnLists()
	if len(b.withdrawn) > maxWithdrawn {
		old := b.jobs[b.withdrawn[0]]
		b.withdrawn = slices.Delete(b.withdrawn, 0, 1)
		old.ended, old.frozen = 0, nonce.Progress{}
		b.forget(old)
	}
}

// say applies a worker's key for a job, or withdraws it if value is nil.
func (b *Board) say(owner nonce.ID, k Key, value []byte, now time.Time) (bool, error) {
	if j := b.jobs[k.Job]; value == nil && (j == nil || j.workers[owner] == nil) {
		return false, nil
	}
	j := b.job(k.Job)
	defer b.forget(j)
	r := j.workers[owner]
	if r == nil {
		if b.works[owner] >= MaxWorkerJobs {
			return false, refuse(nonce.TooManyJobs, "%v works on %d jobs already", owner, MaxWorkerJobs)
		}
		r = &record{segments: make(map[int]segment)}
		j.addRecord(owner, r)
		b.works[owner]++
	}
	var err error
	switch k.Part {
	case PartLease:
		err = b.sayLease(j, r, value, now)
	case PartDone:
		err = b.sayDone(j, r, k.Segment, value)
		j.changed, r.changed = true, now
	case PartFound:
		err = b.sayFound(j, owner, value)
		j.changed, r.changed = true, now
	case PartEnd:
		err = b.sayEnd(j, owner, value)
	case PartOutcome:
		err = b.sayOutcome(j, owner, k.Segment, value, now)
	case PartJournal:
		err = b.sayJournal(j, r, k.Segment, value, now)
	case PartInput:
		err = b.sayInput(r, k.Segment, value)
	case PartStatus:
		err = b.sayStatus(r, value)
		j.noteRemoval()
	case PartWaiver:
		err = b.sayWaiver(r, value)
		j.changed = true
	}
	b.tidy(j, owner)
	return true, err
}

// tidy removes the record of worker w if it is empty.
func (b *Board) tidy(j *job, w nonce.ID) {
	r := j.workers[w]
	pages := len(r.segments) + len(r.pages) + len(r.journal.pages) + len(r.input)
	if !r.hasLease && !r.hasFound && !r.hasEnd && !r.hasStatus && r.waiver == nil && pages == 0 {
		j.recount(r)
		j.removeRecord(w)
		release(b.works, w)
	}
}

func (b *Board) sayLease(j *job, r *record, value []byte, now time.Time) error {
	was := r.lease
	r.hasLease, r.lease, r.leaseEpoch = false, Lease{}, b.epoch
	if value == nil {
		return nil
	}
	lease, err := DecodeLease(value)
	if err != nil {
		return err
	}
	if err := j.holds("lease", lease.Cells, lease.Lost, lease.Program.Failures[0]); err != nil {
		return err
	}
	if r.hasLease, r.lease = true, lease; !lease.Cells.Subtract(was.Cells).Empty() || r.moved.IsZero() {
		r.moved = now
	}
	if !lease.begun().Subtract(was.begun()).Empty() {
		r.started = now
	}
	return nil
}

// holds returns an error if sets contain a cell that the job does not have. It accepts anything while the job is undefined.
func (j *job) holds(what string, sets ...RangeSet) error {
	for _, cells := range sets {
		if end := cells.end(); j.defined && end > j.cells.Count() {
			return refuse(nonce.OutsideJob, "%s reaches cell %d, the job has %d", what, end-1, j.cells.Count())
		}
	}
	return nil
}

func (b *Board) sayDone(j *job, r *record, n int, value []byte) error {
	known := r.segments[n].proof.shares
	delete(r.segments, n)
	if value == nil {
		return nil
	}
	s, err := DecodeDone(value)
	if err != nil {
		return err
	}
	if err := j.holds("segment", s.Cells); err != nil {
		return err
	}
	kept := segment{Segment: s, epoch: b.epoch}
	err = j.prove(&kept, known) // a segment with a false share stays, and counts against its worker
	r.segments[n] = kept
	return err
}

func (b *Board) sayFound(j *job, owner nonce.ID, value []byte) error {
	r := j.workers[owner]
	r.hasFound, r.found, r.foundEpoch = false, nil, b.epoch
	var err error
	if value != nil {
		r.found, err = DecodeFound(value, owner)
		r.hasFound = err == nil
	}
	return cmp.Or(err, b.verify(j, owner))
}

func (b *Board) sayEnd(j *job, owner nonce.ID, value []byte) error {
	r := j.workers[owner]
	r.hasEnd, r.end, r.endEpoch = false, End{}, b.epoch
	var err error
	if value != nil {
		r.end, err = decodeEnd(value)
		r.hasEnd = err == nil
	}
	if owner != j.submitter {
		return err
	}
	return cmp.Or(err, b.keep(j))
}

// keep accepts the submitter's end record for j, unless part of it is invalid.
func (b *Board) keep(j *job) error {
	j.end = End{}
	r := j.workers[j.submitter]
	if !j.defined || r == nil || !r.hasEnd || j.isList() {
		return nil
	}
	if total := j.def.Range.Len(); r.end.Done > total {
		return refuse(nonce.OutsideJob, "end record claims %d nonces, the job has %d", r.end.Done, total)
	}
	for _, claim := range r.end.Found {
		if err := j.check(claim); err != nil {
			return err
		}
	}
	j.end = r.end
	return nil
}

// tally brings the done cells of each worker and of the job up to date. That takes milliseconds in a large job, so it is deferred until
// a query needs it, however many keys have changed.
func (j *job) tally() {
	if j.program() != nil {
		j.agree()
		return
	}
	if !j.defined || !j.changed {
		return
	}
	for _, r := range j.workers {
		if !r.changed.IsZero() {
			j.recount(r)
		}
	}
	if j.shrunk || !j.saved.cells.Empty() { // another worker may hold what one took back
		j.reported = RangeSet{}
		for _, r := range j.workers {
			j.reported = j.reported.Union(r.done)
		}
		j.onlySaved = numbersIn(j.cells, j.saved.cells.Subtract(j.reported))
		j.reported = j.reported.Union(j.saved.cells)
	}
	j.done, j.changed, j.shrunk = j.counted(), false, false
}

// hasResultsOf reports whether the worker's results are as many as it had when it wrote s.
func (r *record) hasResultsOf(s *Segment) bool { return s.Results <= len(r.found) }

// recount updates the job's totals from the record of one worker.
func (j *job) recount(r *record) {
	var runs []nonce.Range
	for _, s := range r.segments {
		if r.hasResultsOf(&s.Segment) {
			runs = append(runs, s.Cells.runs...)
		}
	}
	was, done := r.done, NewRangeSet(runs...)
	if !done.Subtract(was).Empty() {
		r.moved = r.changed
	}
	nonces := numbersIn(j.cells, done)
	j.claimed += nonces - r.nonces
	j.shrunk = j.shrunk || !was.Subtract(done).Empty()
	j.reported = j.reported.Union(done)
	r.done, r.nonces, r.changed = done, nonces, time.Time{}
	if j.shares() {
		r.shareTally = j.assess(r)
	}
}

// verify checks the results that worker w claims. It returns an error for the first invalid result, and counts the others itself.
func (b *Board) verify(j *job, w nonce.ID) error {
	if !j.defined {
		return nil
	}
	r := j.workers[w]
	j.hits -= len(r.verified)
	r.verified = nil
	var lies []error
	for _, claim := range r.found {
		if err := j.check(claim); err != nil {
			lies = append(lies, err)
			continue
		}
		r.verified = append(r.verified, claim)
	}
	j.hits += len(r.verified)
	if len(lies) == 0 {
		return nil
	}
	for _, lie := range lies[1:] {
		b.count(lie)
	}
	return lies[0]
}

// check verifies a claimed result of a defined job.
func (j *job) check(claim nonce.Result) error {
	if !j.def.Range.Contains(claim.Nonce) {
		return refuse(nonce.OutsideJob, "nonce %d of %v is outside %v", claim.Nonce, claim.Worker, j.def.Range)
	}
	if j.program() != nil {
		return checkValue(claim)
	}
	if hash, hit := j.problem.Verify(claim.Nonce); !hit || hash != claim.Hash {
		return refuse(nonce.FalseResult, "nonce %d of %v has hash %v: it misses the target or differs from the claimed hash", claim.Nonce, claim.Worker, hash)
	}
	return nil
}

func (b *Board) job(id nonce.JobID) *job {
	j := b.jobs[id]
	if j == nil {
		j = &job{id: id, contact: &b.contact}
		b.jobs[id] = j
	}
	return j
}

// forget removes j if it has no definition, end state or worker records left.
func (b *Board) forget(j *job) {
	if !j.defined && j.ended == 0 && len(j.workers) == 0 {
		delete(b.jobs, j.id)
	}
}

// release decrements the count for id, and deletes it at zero.
func release(counts map[nonce.ID]int, id nonce.ID) {
	if counts[id]--; counts[id] <= 0 {
		delete(counts, id)
	}
}
