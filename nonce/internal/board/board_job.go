// This file holds what a Board stores for each job and for each of its workers.

package board

import (
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

// job holds all that has been published about one job. Workers' keys may arrive before its definition.
type job struct {
	id      nonce.JobID
	contact *nonce.Contact // of the Board
	defined bool
	epoch   uint64         // of the definition
	first   time.Time      // when the definition came; zero: never
	ended   nonce.State    // what it was when the definition went; 0 while defined
	frozen  nonce.Progress // the rest of what it was then
	hidden  bool           // it was withdrawn and removed; see Board.Hidden

	submitter  nonce.ID
	def        nonce.Job
	definition []byte // def as published
	problem    nonce.Problem
	cells      nonce.Cells

	agreed       agreement     // of an exec job; see agree
	shareProblem nonce.Problem // nil unless the job needs shares

	workers  map[nonce.ID]*record // nil if empty
	changed  bool                 // reported, done and claimed are out of date; see tally
	shrunk   bool                 // reported has cells that some worker took back
	reported RangeSet             // union of the workers' done cells and the saved ones
	done     RangeSet             // the reported cells that count; see counted
	claimed  uint64               // reported nonces, summed over workers: what is above the union was done twice
	hits     int                  // verified results, summed over workers
	end      End                  // the submitter's end record, if it is valid; see keep
	outcome  outcome              // the outcome record that counts; see chooseOutcome

	saved     savedProgress // of a search; see collectSaved
	onlySaved uint64        // nonces that are saved, and that no present worker has reported

	// Of an exec job:
	round         uint64         // see Board.Round
	appended      bool           // a journal has runs that agreed lacks
	items         []string       // see list
	frozenOutputs []nonce.Output // what frozen lacks; see view.withoutResults
}

// record holds what one worker, or the submitter, has published about one job.
type record struct {
	hasLease   bool
	lease      Lease
	leaseEpoch uint64
	segments   map[int]segment
	done       RangeSet  // union of the segments that count
	changed    time.Time // when they last changed, if done does not have it yet; else zero
	hasFound   bool
	found      []nonce.Result // as claimed
	foundEpoch uint64
	verified   []nonce.Result
	hasEnd     bool
	end        End // as claimed; only the submitter's counts
	endEpoch   uint64
	moved      time.Time // when its done grew, or it leased more cells; see job.takesPart
	started    time.Time // when it last took up a cell
	nonces     uint64    // in done
	shareTally

	hasStatus   bool
	status      Status
	statusEpoch uint64
	waiver      []nonce.ID // nil if there is none; only the submitter's counts
	waiverEpoch uint64

	pages   map[int]outcomePage
	outcome outcome // assembled from pages

	journal      journal
	journalBytes int               // what its runs of this round take of Job.Room
	failedRuns   uint64            // in this round
	input        map[int]inputPage // only the submitter's counts
	newInput     bool              // input has changed since it was last read
}

type segment struct {
	Segment
	epoch uint64
	proof proof
}

func (j *job) addRecord(worker nonce.ID, r *record) {
	if j.workers == nil {
		j.workers = make(map[nonce.ID]*record)
	}
	j.workers[worker] = r
}

// removeRecord frees the map with its last record. A withdrawn job is kept for display, and an empty map keeps its size.
func (j *job) removeRecord(worker nonce.ID) {
	delete(j.workers, worker)
	if len(j.workers) == 0 {
		j.workers = nil
	}
}

// ids lists the workers that have a record, in order.
func (j *job) ids() []nonce.ID { return slices.SortedFunc(maps.Keys(j.workers), nonce.ID.Compare) }
