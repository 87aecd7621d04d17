package nonce

import (
	"fmt"
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/p2pnode/p2pnode/gossipstate/charset"

	"github.com/p2pnode/p2pnode/nonce/internal/format"
)

// Limits on a definition, which are checked before anything is stored.
const (
	MaxPayload  = 16 << 10 // bytes of Job.Payload
	MaxJobName  = 64       // bytes of Job.Name
	MaxNote     = 256      // bytes of Job.Note
	MaxPriority = 100      // largest Job.Priority
)

// Stop is the condition on which a job ends.
type Stop uint8

const (
	// First ends the job with its first verified result.
	First Stop = iota
	// All searches the whole range.
	All
)

// ParseStop parses "first" or "all".
func ParseStop(text string) (Stop, error) {
	switch text {
	case "first":
		return First, nil
	case "all":
		return All, nil
	}
	return 0, fmt.Errorf("stop %.40q: want first or all", text)
}

func (s Stop) String() string {
	if s == All {
		return "all"
	}
	return "first"
}

// Job defines a search. Kind.Complete fills in the fields that the submitter may omit.
type Job struct {
	Kind      string    // name of the kind: 1..32 bytes of [a-z0-9-]
	Payload   []byte    // input of the search, in a format that the kind defines; at most MaxPayload bytes
	Range     Range     // nonces to try, not empty
	Target    Target    // if zero, the kind derives it from the payload
	Stop      Stop      // zero: First
	Cell      uint64    // maximum nonces per cell, giving at most MaxCells cells; 0 selects DefaultCell
	Name      string    // optional display name, not necessarily unique; printable, at most MaxJobName bytes
	Submitted time.Time // whole milliseconds, as claimed by the submitter
	Priority  int       // weight in the sharing of workers between running jobs, 1 to MaxPriority; 0 means 1
	Shares    bool      // cells must be proved with shares; a worker pool sets it on submission if the job is Provable
	Attached  bool      // the job runs only while a client of its submitter does, and is not listed once withdrawn
	Note      string    // what that client reports about itself; at most MaxNote bytes

	// Items makes an exec job run its program once for each item, instead of for the cells of Range; see CheckList. The submitter
	// publishes them beside the definition, which has only their hash.
	Items []string
	// Room limits the results and failure reports of an exec job, in bytes up to MaxRoom. A worker pool sets it on submission. It is 0 if
	// the submitter cannot read journals.
	Room int
	// SavesProgress says that the submitter of a search reads partial outcome records. A worker pool sets it on submission.
	SavesProgress bool
	// RepeatSlow lets idle workers of an exec job run the last cells again while a slow worker is still running them.
	// Searches always do that.
	RepeatSlow bool
}

// Weight returns the job's priority, with the default applied.
func (j *Job) Weight() int { return max(j.Priority, 1) }

// Cells returns the partition of the job's range.
func (j *Job) Cells() Cells { return newCells(j.Range, j.Cell) }

// Validate checks a complete definition, except for the parts that depend on its kind.
func (j *Job) Validate() error {
	if err := j.ValidateReceived(); err != nil {
		return err
	}
	for _, c := range j.Name {
		if !charset.Portable(c) {
			return fmt.Errorf("name %q contains %U, which is not in Unicode 15.0, so some nodes would ignore the job", j.Name, c)
		}
	}
	return nil
}

// ValidateReceived is Validate for a job that is already published. Its name may have characters of any version of Unicode.
func (j *Job) ValidateReceived() error {
	switch {
	case !format.IsName(j.Kind):
		return fmt.Errorf("kind %.40q: want 1 to %d of a-z, 0-9 and -", j.Kind, format.MaxName)
	case len(j.Payload) > MaxPayload:
		return fmt.Errorf("payload has %d bytes, at most %d", len(j.Payload), MaxPayload)
	case j.Target == Target{}:
		return fmt.Errorf("target is zero: no hash can be a hit")
	case len(j.Note) > MaxNote:
		return fmt.Errorf("note has %d bytes, at most %d", len(j.Note), MaxNote)
	case j.Stop > All:
		return fmt.Errorf("stop %d is neither first nor all", j.Stop)
	case j.Priority < 0 || j.Priority > MaxPriority:
		return fmt.Errorf("priority is %d, want 1 to %d", j.Priority, MaxPriority)
	case j.Submitted.UnixMilli() < 0:
		return fmt.Errorf("submitted %v is before 1970", j.Submitted.UTC())
	}
	if err := j.Range.Validate(); err != nil {
		return err
	}
	if err := checkCellSize(j.Range, j.Cell); err != nil {
		return err
	}
	return validateName(j.Name)
}

// validateName keeps control characters from other nodes out of terminals.
func validateName(name string) error {
	if len(name) > MaxJobName {
		return fmt.Errorf("name has %d bytes, at most %d", len(name), MaxJobName)
	}
	if !utf8.ValidString(name) {
		return fmt.Errorf("name %q is not UTF-8", name)
	}
	for _, c := range name {
		if charset.Unprintable(c) {
			return fmt.Errorf("name %q contains the unprintable character %q", name, c)
		}
	}
	return nil
}

// Result is a nonce whose hash meets the job's target.
type Result struct {
	Nonce  uint64
	Hash   Hash
	Worker ID // the worker that found it; zero if not yet attributed
	// Value is the JSON text that the program of an exec job reported for the nonce. It is empty in other jobs.
	Value string
	// Took is how long that run took, in whole milliseconds. It is 0 in other jobs, and if the worker did not report it.
	Took time.Duration
}

// Kind is a type of work. A worker pool recovers from panics in the methods of a Kind and its Problems, and abandons a call
// that takes over 30 s and 100 times as long as Problem.Rate promises.
type Kind interface {
	// Name returns the name used in Job.Kind.
	Name() string
	// Complete fills in the fields that the submitter omitted and normalizes the payload. Its errors are shown to the submitter. It
	// ignores Cell, Name and Submitted. It must leave a Target other than zero, even if the kind uses none.
	Complete(*Job) error
	// Open returns the Problem of a complete job. The job may come from any peer, so Open rejects one that Complete would have changed.
	Open(*Job) (Problem, error)
}

// Problem is a job that has been prepared for trying nonces. Its methods are safe for concurrent use.
type Problem interface {
	// Scan tries the nonces of r in order, stops at the first hit, and reports whether there was one. It leaves hit.Worker zero. Scan
	// cannot be interrupted, so callers pass short ranges; see Slice.
	Scan(r Range) (hit Result, ok bool)
	// Verify returns the hash for one nonce and whether it is a hit. It must accept any nonce.
	Verify(nonce uint64) (hash Hash, ok bool)
	// Rate returns the assumed number of nonces that one thread tries per second. It is an estimate, used to size cells and calls of
	// Scan. A worker pool may read it only once.
	Rate() float64
}

// Slice returns the number of nonces to pass to one Scan of p. That is 2.5 ms of work at the assumed rate, so that a machine half as
// fast still reacts to a cancellation within 5 ms.
func Slice(p Problem) uint64 { return uint64(max(p.Rate()/400, 1)) }

// Kinds maps names to the kinds that a node supports.
type Kinds map[string]Kind

// NewKinds returns a registry of kinds. It panics if two have the same name.
func NewKinds(kinds ...Kind) Kinds {
	k := make(Kinds, len(kinds))
	for _, kind := range kinds {
		if _, twice := k[kind.Name()]; twice {
			panic("nonce: two kinds named " + kind.Name())
		}
		k[kind.Name()] = kind
	}
	return k
}

// Find returns the kind with the given name, or an *UnknownKindError that lists the known ones.
func (k Kinds) Find(name string) (Kind, error) {
	if kind, ok := k[name]; ok {
		return kind, nil
	}
	return nil, &UnknownKindError{Kind: name, Known: slices.Sorted(maps.Keys(k))}
}

// Limits on what one worker publishes about one job.
const (
	MaxResults = 512 // results of one worker in one job

)

// Prefix is the prefix of every key of a job.
const Prefix = "work/"
