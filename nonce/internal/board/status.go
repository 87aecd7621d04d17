package board

import (
	"iter"
	"maps"
	"slices"

	"github.com/p2pnode/p2pnode/nonce"

	"github.com/p2pnode/p2pnode/nonce/internal/format"
)

// Status is a worker's answer to a job. The zero Status means that the worker takes part and reports shares.
type Status struct {
	Declined nonce.Cause // why the worker does not take part
	Journal  bool        // in an exec job: the worker has a journal, and follows the failure policy and the rounds
}

type statusJSON struct {
	Declined nonce.Cause `json:"declined,omitempty"`
	Journal  bool        `json:"journal,omitempty"`
}

// EncodeStatus encodes s.
func EncodeStatus(s Status) []byte { return encode(statusJSON(s)) }

// decodeStatus decodes a status.
func decodeStatus(value []byte) (Status, error) {
	var v statusJSON
	if err := decode(value, MaxSegment, &v); err != nil {
		return Status{}, err
	}
	if v.Declined != "" && !format.IsName(string(v.Declined)) {
		return Status{}, refuse(nonce.Malformed, "declined %.40q: want 1 to %d of a-z, 0-9 and -", v.Declined, format.MaxName)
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
func (b *Board) Status(id nonce.JobID, worker nonce.ID) (s Status, ok bool) {
	if j := b.jobs[id]; j != nil && j.workers[worker] != nil {
		return j.workers[worker].status, j.workers[worker].hasStatus
	}
	return Status{}, false
}

// excluded returns why worker w is not assigned any cells, or "" if nothing in the state excludes it.
func (j *job) excluded(w nonce.ID) nonce.Cause {
	switch r := j.workers[w]; {
	case r == nil:
		return ""
	case r.disregarded:
		return nonce.Disregarded
	default:
		return r.status.Declined
	}
}

// waiting returns why no worker holds cells of the job. If workers have different causes, it returns the most frequent one, preferring
// any other to Absent.
func (v view) waiting(workers []nonce.Worker) nonce.Waiting {
	if w := v.outage(); w.Cause != "" {
		return w
	}
	j := v.j
	byCause := make(map[nonce.Cause][]nonce.ID)
	for _, w := range workers {
		if cause := j.excluded(w.ID); cause != "" {
			byCause[cause] = append(byCause[cause], w.ID)
		}
	}
	allReported := v.program == nil && j.reported.covers(allCells(j.cells))
	switch {
	case len(workers) == 0:
		return nonce.Waiting{Cause: nonce.NoWorkers}
	case v.program != nil && len(v.participants) > 0 && len(v.participants) < j.program().Verify:
		return nonce.Waiting{Cause: nonce.TooFewWorkers}
	case v.backingOff():
		return nonce.Waiting{Cause: nonce.Backoff}
	case !allReported && len(v.participants) > 0, allReported && len(v.repeats()) > 0:
		return nonce.Waiting{} // a worker is about to lease cells
	case len(byCause) > 0:
	case allReported:
		return nonce.Waiting{Cause: nonce.Unconfirmed}
	default:
		for _, w := range workers {
			byCause[nonce.Absent] = append(byCause[nonce.Absent], w.ID)
		}
	}
	var w nonce.Waiting
	for _, cause := range slices.Sorted(maps.Keys(byCause)) {
		if ids := byCause[cause]; len(ids) > len(w.Workers) {
			w = nonce.Waiting{Cause: cause, Workers: ids}
		}
	}
	slices.SortFunc(w.Workers, nonce.ID.Compare)
	return w
}

// Contributions returns the part of each worker that has published a record for the defined job id, sorted by worker.
func (b *Board) Contributions(id nonce.JobID) []nonce.Contribution {
	j := b.jobs[id]
	if j == nil || !j.defined {
		return nil
	}
	running := j.over() == 0
	var all []nonce.Contribution
	for _, w := range j.ids() {
		r := j.workers[w]
		c := nonce.Contribution{Worker: w, Shares: r.shares, Excluded: j.excluded(w), Failed: r.failedRuns, Failing: running && r.lease.Program.Failing}
		if r.disregarded {
			c.Rejected = r.done.Len()
		} else if c.Accepted = r.done.intersect(j.done).Len(); running {
			c.Unconfirmed, c.Leased = r.done.Len()-c.Accepted, r.lease.Cells.Len()
		}
		if n := j.agreed.timesOutvoted(w); n > 0 {
			c.Accepted, c.Rejected = c.Accepted-n, n
		}
		if c != (nonce.Contribution{Worker: w}) {
			all = append(all, c)
		}
	}
	return all
}

// Reported yields, in no particular order, each worker that holds or has reported cells of job id, with the nonces that it has reported.
func (b *Board) Reported(id nonce.JobID) iter.Seq2[nonce.ID, uint64] {
	return func(yield func(nonce.ID, uint64) bool) {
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
