package nonce

import "fmt"

// Reason is the reason why a value was rejected, in a form suitable for a counter label.
type Reason string

// Reasons for rejecting a value. Each rejected value is counted once, except that every false result in it is counted.
const (
	Malformed      Reason = "malformed"        // invalid JSON, text or key
	TooLarge       Reason = "too-large"        // more bytes than MaxValue, MaxPayload, MaxJobName or MaxSegment
	TooManyRuns    Reason = "too-many-runs"    // a set of cells with too many runs
	TooManyCells   Reason = "too-many-cells"   // a job with more than MaxCells, or a lease with more than MaxLease
	TooManyJobs    Reason = "too-many-jobs"    // one owner exceeds MaxJobs or MaxWorkerJobs
	TooManyResults Reason = "too-many-results" // more than MaxResults in one value
	WrongID        Reason = "wrong-id"         // the key's job is not the hash of owner and definition
	UnknownKind    Reason = "unknown-kind"     // no such kind on this node
	BadDefinition  Reason = "bad-definition"   // the job's kind rejects the definition
	OutsideJob     Reason = "outside-job"      // a cell or nonce that the job does not have
	FalseResult    Reason = "false-result"     // the nonce is not a hit, or the claimed hash is wrong
	FalseShare     Reason = "false-share"      // a share misses the share target or lies outside its segment
)

// UnknownKindError reports a kind that this node does not support.
type UnknownKindError struct {
	Kind  string
	Known []string // sorted
}

func (e *UnknownKindError) Error() string {
	known := "none"
	for i, k := range e.Known {
		if i == 0 {
			known = k
		} else {
			known += ", " + k
		}
	}
	return fmt.Sprintf("kind %.40q is not known; known: %s", e.Kind, known)
}
