package worker

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
	"github.com/p2pnode/p2pnode/nonce/sha256d"
)

// Errors that callers may test for. An invalid definition is reported as a *JobError.
var (
	ErrNotFound     = errors.New("no such job")
	ErrNotSubmitter = errors.New("only its submitter can cancel or remove it")
	ErrOver         = errors.New("it has already ended")
	ErrRunning      = errors.New("it is still running")
	ErrTooManyJobs  = errors.New("too many unfinished jobs submitted by this node: cancel one, or wait for one to finish")
	ErrStopped      = errors.New("the worker pool has stopped")
)

// JobError reports why a submitted job is invalid.
type JobError struct{ Err error }

func (e *JobError) Error() string { return e.Err.Error() }

func (e *JobError) Unwrap() error { return e.Err }

const (
	maxThreads   = 1024
	maxJobs      = board.MaxJobs / 2 // this node's own jobs; half the limit, as peers may see all replacements before the withdrawals
	keepFinished = maxJobs / 2       // own finished jobs that a node keeps; the next submission withdraws older ones
)

// Config configures a Pool.
type Config struct {
	// Self is the owner of this node's keys. Required.
	Self nonce.ID

	// Key is the private key of Self. It encrypts the standard error of failed runs between a worker and a submitter. If it is
	// nil, this node publishes none, and reads none.
	Key ed25519.PrivateKey

	// Enabled makes this node scan cells. A disabled pool still submits, cancels and verifies jobs, and reports their progress.
	Enabled bool

	// Keep lets this node publish the outcome of other nodes' finished jobs when their submitter or workers are retired, for up to 256
	// jobs and 36 MiB. Leave it off in an open network, where any peer could use up this node's quota.
	Keep bool

	// Threads is the number of goroutines that scan, 0 to 1024. The default, 0, means GOMAXPROCS minus one, but at least 1. More than
	// that slows down this process's networking.
	Threads int

	// Workers returns the live members that offer to work, including Self if Enabled is set. It is called often, from several
	// goroutines. If it is nil, Self is the only worker.
	Workers func() []nonce.Worker

	// Trusted reports whether this node works on the jobs of another submitter. It is called from one goroutine and must not block. If
	// it is nil, the node works only on its own jobs.
	Trusted func(submitter nonce.ID) bool

	// Alive reports whether another member is running. This node works on attached jobs only while their submitter is. It must not block.
	// If it is nil, all members count as running.
	Alive func(member nonce.ID) bool

	// Contact reports whether this node is current, and which members have stopped. It must not block. If it is nil,
	// the node is always current, and any worker that is not live may still be running.
	Contact func() nonce.Contact

	// Kinds are the kinds of work that this node supports. Nil means DefaultKinds().
	Kinds nonce.Kinds

	// Programs are the programs that exec jobs may run on this node, by name. Up to Threads of them run at once, beside the goroutines
	// that scan. Kinds must include nonce.ExecKind, also on nodes that only submit or watch such jobs.
	Programs map[string]Program

	// Logger receives messages about results, finished jobs and failed writes. If it is nil, nothing is logged.
	Logger *slog.Logger
}

// DefaultKinds returns the kinds that every node supports.
func DefaultKinds() nonce.Kinds { return nonce.NewKinds(sha256d.Kind{}) }

// Validate returns an error that lists every invalid field of c, or nil.
func (c *Config) Validate() error {
	var faults []error
	if c.Self == (nonce.ID{}) {
		faults = append(faults, errors.New("worker.Config.Self is not set"))
	}
	if c.Threads < 0 || c.Threads > maxThreads {
		faults = append(faults, fmt.Errorf("worker.Config.Threads is %d, want 0 to %d", c.Threads, maxThreads))
	}
	for _, name := range slices.Sorted(maps.Keys(c.Programs)) {
		faults = append(faults, c.Programs[name].validate(name))
	}
	return errors.Join(faults...)
}

// Counters are a pool's totals since it was created. They never decrease.
type Counters struct {
	Tried       uint64 // nonces tried by this node
	Cells       uint64 // cells finished by this node
	TakenOver   uint64 // cells taken over from workers that died holding them
	Surrendered uint64 // cells given up because another worker finished them or had priority
	Found       uint64 // results found by this node
	Puts        uint64 // commits written
	PutFailures uint64 // commits that failed and were retried
	Rewatches   uint64 // restarts of State.Watch
	Refused     map[nonce.Reason]uint64
}
