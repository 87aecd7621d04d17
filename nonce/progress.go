package nonce

import (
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

// The characters of Progress.Map. A part has the first of them that applies.
const (
	MapFound  = '*' // it holds a result
	MapFailed = '!' // it holds a failed cell
	MapLeased = '>' // a worker holds one of its cells
	MapDone   = '#' // all of its cells are done
	MapPartly = '+' // some of its cells are done
	MapOpen   = '.' // none of its cells is done
)
