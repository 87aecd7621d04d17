package nonce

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
	Detached  Cause = "detached"   // it has stopped searching an attached job, because the submitter is not alive
)

// Removed is the status with which a submitter asks all nodes to stop listing a job whose definition it has deleted.
const Removed Cause = "removed"

// Causes that each node derives.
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

// Waiting explains why no worker is scanning a running job. The zero Waiting means that the job is not waiting.
type Waiting struct {
	Cause   Cause
	Workers []ID // the live workers to which Cause applies, sorted; for Unreachable, the silent ones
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
	Rate        float64 // nonces per second, averaged like Progress.NetworkRate
	Failed      uint64  // failed runs in an exec job
	Failing     bool    // it has stepped back from a running exec job
}

// Worker is a live member that offers to work.
type Worker struct {
	ID ID
}

// Contact qualifies a node's list of live workers. The zero value is that of a node that is current.
type Contact struct {
	Behind bool        // the node is cut off or has not synced, so it may lack keys and take live workers for dead
	Down   map[ID]bool // the members that are known to have stopped, as opposed to being silent
}
