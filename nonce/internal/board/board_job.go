// This file holds what a Board stores for each job and for each of its workers.

package board

import (
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

// job holds all that has been published about one job. Workers' keys may arrive before its definition.
//
// A job is defined while its submitter publishes the definition. Afterwards it has ended, and the Board keeps its last progress for
// display. Each field named epoch holds the Board's epoch when that key was last seen, so that EndSnapshot can find the keys that a
// new snapshot lacks.
type job struct {
	id      nonce.JobID
	contact *nonce.Contact // shared with the Board

	// The definition, and what follows from it.
	defined      bool
	epoch        uint64
	first        time.Time // when the definition arrived, or the job began again; workers get some time from then to join
	submitter    nonce.ID
	def          nonce.Job
	definition   []byte // def as published
	problem      nonce.Problem
	shareProblem nonce.Problem // nil unless the job needs shares
	cells        nonce.Cells

	// What remains after the definition has gone.
	ended         nonce.State    // the final state; 0 while the job is defined
	frozen        nonce.Progress // the progress at that moment
	frozenOutputs []nonce.Output // the outputs that frozen omits; see view.withoutResults
	hidden        bool           // the user has removed the job; see Board.Hidden

	// The workers' records, and their totals. The method tally brings the totals up to date.
	workers  map[nonce.ID]*record // nil if empty
	changed  bool                 // reported, done and claimed are out of date
	shrunk   bool                 // a worker has taken cells back, so reported must be built again
	reported RangeSet             // the cells that some worker has reported as done, and the saved ones
	done     RangeSet             // the reported cells that count; see counted
	claimed  uint64               // the sum of the workers' reported nonces; a nonce that two have searched counts twice
	hits     int                  // the sum of the workers' verified results

	// Records that outlast the workers.
	end       End           // the submitter's end record, if it is valid; see keep
	outcome   outcome       // the outcome record that counts; see chooseOutcome
	saved     savedProgress // the progress of a search that was saved for departed workers; see collectSaved
	onlySaved uint64        // the nonces in saved that no present worker has reported

	// Only for a job that runs a program.
	agreed   agreement // the outputs on which the workers agree; see agree
	appended bool      // a worker's journal has runs that agreed does not include yet
	round    uint64    // see Board.Round
	items    []string  // see list
}

// record holds what one worker, or the submitter, has published about one job. Each part comes from a key of its own. As in job, an
// epoch tells when that key was last seen.
type record struct {
	// The cells on which it is working.
	hasLease   bool
	lease      Lease
	leaseEpoch uint64
	moved      time.Time // when it last finished or leased further cells; see job.takesPart
	started    time.Time // when it last began a cell

	// The cells that it has finished, which it publishes in numbered segments.
	segments map[int]segment
	done     RangeSet  // the union of the segments that count
	nonces   uint64    // in done
	changed  time.Time // when the segments last changed; zero if done is up to date
	shareTally

	// Its results.
	hasFound   bool
	found      []nonce.Result // as claimed
	foundEpoch uint64
	verified   []nonce.Result // those of found that this node has checked

	// Whether it takes part.
	hasStatus   bool
	status      Status
	statusEpoch uint64

	// Its outcome record, which it publishes in numbered pages.
	pages   map[int]outcomePage
	outcome outcome // assembled from pages

	// Its runs of a program.
	journal      journal
	journalBytes int    // how much of Job.Room its runs of this round use
	failedRuns   uint64 // in this round

	// These count only in the submitter's record.
	hasEnd      bool
	end         End // as claimed
	endEpoch    uint64
	waiver      []nonce.ID // the workers whose cells count without shares; nil if there are none
	waiverEpoch uint64
	input       map[int]inputPage
	newInput    bool // input has changed since it was last read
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
