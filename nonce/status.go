package nonce

import (
	"iter"
	"maps"
	"slices"
)

// Cause is the reason why a worker does not work on a job, or why no worker does: 1 to 32 of a-z, 0-9 and -. Workers of later versions
// may publish causes that are not listed here.
type Cause string

// Causes that a worker publishes.
const (
	Untrusted Cause = "untrusted"  // the worker does not accept jobs from the submitter
	Paused    Cause = "paused"     // its operator has paused the job
	Refused   Cause = "refused"    // its operator has refused the job
	Full      Cause = "full"       // it has no room for more results or finished cells
	NoProgram Cause = "no-program" // its configuration does not list the program of an exec job
	NoKind    Cause = "no-kind"    // it lacks the job's kind
	Faulty    Cause = "faulty"     // the job's Go function or kind hangs or panics on it
)

// Causes that a Board derives.
const (
	NoWorkers     Cause = "no-workers"      // no live member offers to work
	Absent        Cause = "absent"          // the worker has not joined the job or makes no progress, and gives no reason
	Disregarded   Cause = "disregarded"     // the worker reported too few shares
	Unconfirmed   Cause = "unconfirmed"     // only cells without enough shares remain, and no worker can confirm them
	TooFewWorkers Cause = "too-few-workers" // fewer workers take part in an exec job than must agree on each cell
	Backoff       Cause = "backoff"         // runs of an exec job have failed, and the next ones wait for a pause to end
	Unreachable   Cause = "unreachable"     // the worker fell silent during a cell's last attempt, and may finish it
	NotCurrent    Cause = "not-current"     // the job looks failed, but this node is cut off or has not synced
)

// Status is a worker's answer to a job. The zero Status means that the worker takes part and reports shares.
type Status struct {
	Declined Cause // why the worker does not take part
	Journal  bool  // in an exec job: the worker has a journal, and follows the failure policy and the rounds
}

type statusJSON struct {
	Declined Cause `json:"declined,omitempty"`
	Journal  bool  `json:"journal,omitempty"`
}

// EncodeStatus encodes s.
func EncodeStatus(s Status) []byte { return encode(statusJSON(s)) }

// decodeStatus decodes a status.
func decodeStatus(value []byte) (Status, error) {
	var v statusJSON
	if err := decode(value, MaxSegment, &v); err != nil {
		return Status{}, err
	}
	if v.Declined != "" && !validKindName(string(v.Declined)) {
		return Status{}, refuse(Malformed, "declined %.40q: want 1 to %d of a-z, 0-9 and -", v.Declined, maxKindName)
	}
	return Status(v), nil
}

func (b *Board) sayStatus(r *record, value []byte) (err error) {
	r.hasStatus, r.status, r.statusEpoch = false, Status{}, b.epoch
	if value != nil {
		r.status, err = decodeStatus(value)
		r.hasStatus = err == nil
	}
	return err
}

// Status returns the status that worker has published for job id; ok is false if there is none.
func (b *Board) Status(id JobID, worker ID) (s Status, ok bool) {
	if j := b.jobs[id]; j != nil && j.workers[worker] != nil {
		return j.workers[worker].status, j.workers[worker].hasStatus
	}
	return Status{}, false
}

// excluded returns why worker w is not assigned any cells, or "" if nothing in the state excludes it.
func (j *job) excluded(w ID) Cause {
	switch r := j.workers[w]; {
	case r == nil:
		return ""
	case r.disregarded:
		return Disregarded
	default:
		return r.status.Declined
	}
}

// Waiting explains why no worker is scanning a running job. The zero Waiting means that the job is not waiting.
type Waiting struct {
	Cause   Cause
	Workers []ID // the live workers to which Cause applies, sorted; for Unreachable, the silent ones
}

// waiting returns why no worker holds cells of the job. If workers have different causes, it returns the most frequent one, preferring
// any other to Absent.
func (v view) waiting(workers []Worker) Waiting {
	if w := v.outage(); w.Cause != "" {
		return w
	}
	j := v.j
	byCause := make(map[Cause][]ID)
	for _, w := range workers {
		if cause := j.excluded(w.ID); cause != "" {
			byCause[cause] = append(byCause[cause], w.ID)
		}
	}
	allReported := v.program == nil && j.reported.covers(j.cells.run())
	switch {
	case len(workers) == 0:
		return Waiting{Cause: NoWorkers}
	case v.program != nil && len(v.participants) > 0 && len(v.participants) < j.program().Verify:
		return Waiting{Cause: TooFewWorkers}
	case v.backingOff():
		return Waiting{Cause: Backoff}
	case !allReported && len(v.participants) > 0, allReported && len(v.repeats()) > 0:
		return Waiting{} // a worker is about to lease cells
	case len(byCause) > 0:
	case allReported:
		return Waiting{Cause: Unconfirmed}
	default:
		for _, w := range workers {
			byCause[Absent] = append(byCause[Absent], w.ID)
		}
	}
	var w Waiting
	for _, cause := range slices.Sorted(maps.Keys(byCause)) {
		if ids := byCause[cause]; len(ids) > len(w.Workers) {
			w = Waiting{Cause: cause, Workers: ids}
		}
	}
	slices.SortFunc(w.Workers, ID.Compare)
	return w
}

// Contribution is one worker's part in one job.
type Contribution struct {
	Worker      ID
	Leased      uint64  // cells that it holds
	Accepted    uint64  // reported cells that count
	Unconfirmed uint64  // reported cells that wait for a second worker
	Rejected    uint64  // reported cells that were reissued because the worker is disregarded, or on which it was outvoted
	Shares      uint64  // valid shares
	Excluded    Cause   // why it is assigned no cells; "" if it takes part
	Rate        float64 // nonces per second, averaged like Progress.NetworkRate; a Board leaves it 0
	Failed      uint64  // failed runs in an exec job
	Failing     bool    // it has stepped back from a running exec job
}

// Contributions returns the part of each worker that has published a record for the defined job id, sorted by worker.
func (b *Board) Contributions(id JobID) []Contribution {
	j := b.jobs[id]
	if j == nil || !j.defined {
		return nil
	}
	running := j.over() == 0
	var all []Contribution
	for _, w := range j.ids() {
		r := j.workers[w]
		c := Contribution{Worker: w, Shares: r.shares, Excluded: j.excluded(w), Failed: r.failedRuns, Failing: running && r.lease.Program.Failing}
		if r.disregarded {
			c.Rejected = r.done.Len()
		} else if c.Accepted = r.done.intersect(j.done).Len(); running {
			c.Unconfirmed, c.Leased = r.done.Len()-c.Accepted, r.lease.Cells.Len()
		}
		if n := j.agreed.timesOutvoted(w); n > 0 {
			c.Accepted, c.Rejected = c.Accepted-n, n
		}
		if c != (Contribution{Worker: w}) {
			all = append(all, c)
		}
	}
	return all
}

// Reported yields, in no particular order, each worker that holds or has reported cells of job id, with the nonces that it has reported.
func (b *Board) Reported(id JobID) iter.Seq2[ID, uint64] {
	return func(yield func(ID, uint64) bool) {
		j := b.jobs[id]
		if j == nil {
			return
		}
		j.tally()
		for w, r := range j.workers {
			if (r.nonces > 0 || !r.lease.Cells.Empty()) && !yield(w, r.nonces) {
				return
			}
		}
	}
}
