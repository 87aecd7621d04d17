package board

import (
	"crypto/sha256"
	"encoding/json"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/charset"
	"github.com/p2pnode/p2pnode/nonce"
)

// Limits of exec jobs. All are guesses.
const (
	MaxResultValue = 16 << 10 // bytes of Result.Value
	MaxFailureRuns = 2048     // runs in each set of ProgramLease.Failures
	MaxFailureText = 256      // bytes of ProgramLease.Error
)

// program returns the Program of a defined exec job, or nil.
func (j *job) program() *nonce.Program { return nonce.ProgramOf(j.problem) }

// Program returns the Program of job id; ok is false unless it is a defined exec job.
func (b *Board) Program(id nonce.JobID) (p nonce.Program, ok bool) {
	if j := b.jobs[id]; j != nil && j.program() != nil {
		return *j.program(), true
	}
	return nonce.Program{}, false
}

// ValueResult returns a result of an exec job. Its hash is the SHA-256 of value.
func ValueResult(n uint64, value string) nonce.Result {
	return nonce.Result{Nonce: n, Hash: sha256.Sum256([]byte(value)), Value: value}
}

// checkValue checks the form of a result of an exec job.
func checkValue(claim nonce.Result) error {
	if len(claim.Value) > MaxResultValue || !json.Valid([]byte(claim.Value)) {
		return refuse(nonce.FalseResult, "nonce %d of %v has no JSON value of at most %d bytes", claim.Nonce, claim.Worker, MaxResultValue)
	}
	return nil
}

// ProgramLease is the part of a lease that only exec jobs use.
type ProgramLease struct {
	// Timeout is the worker's time limit for one run, in whole seconds up to MaxRunTime. It is 0 in other kinds of jobs.
	Timeout time.Duration
	// Failures[i] are the cells whose run has failed on this worker more than i times. A run during which the worker died has failed.
	Failures [maxLosses]RangeSet
	// Error is the cause of the latest failure: at most MaxFailureText bytes of printable text.
	Error string

	// Journal reports that the worker's journal has its failed runs. Failures and Error count only without it, in a stored lease.
	Journal bool
	Round   uint64   // of the job, in which the cells were leased
	Queued  RangeSet // the leased cells that the worker has not started
	Failing bool     // the worker has stepped back, because its latest runs have all failed
}

// failureText makes text fit into ProgramLease.Error.
func failureText(text string) string {
	text = strings.Map(func(r rune) rune {
		if !charset.Portable(r) {
			return ' '
		}
		return r
	}, text)
	return strings.ToValidUTF8(text[:min(len(text), MaxFailureText)], "")
}

// isFailureText reports whether a reader accepts text as the cause of a failure.
func isFailureText(text string) bool {
	return len(text) <= MaxFailureText && !strings.ContainsFunc(text, charset.Unprintable)
}

// programJSON holds the fields that a lease has in an exec job.
type programJSON struct {
	Timeout  decimal  `json:"timeout,omitempty"`
	Failures []string `json:"failures,omitempty"`
	Error    string   `json:"error,omitempty"`
	Journal  bool     `json:"journal,omitempty"`
	Round    decimal  `json:"round,omitempty"`
	Queued   string   `json:"queued,omitempty"`
	Failing  bool     `json:"failing,omitempty"`
}

func (l ProgramLease) encode() programJSON {
	v := programJSON{Timeout: decimal(l.Timeout / time.Second), Error: l.Error}
	v.Journal, v.Round, v.Queued, v.Failing = l.Journal, decimal(l.Round), l.Queued.String(), l.Failing
	for _, set := range l.Failures {
		if set.Empty() {
			break
		}
		v.Failures = append(v.Failures, set.String())
	}
	return v
}

func (v programJSON) decode() (l ProgramLease, err error) {
	switch {
	case v.Timeout > decimal(nonce.MaxRunTime/time.Second):
		return l, refuse(nonce.Malformed, "timeout is %d s, at most %v", uint64(v.Timeout), nonce.MaxRunTime)
	case len(v.Failures) > maxLosses:
		return l, refuse(nonce.Malformed, "%d sets of failures, at most %d", len(v.Failures), maxLosses)
	case !isFailureText(v.Error):
		return l, refuse(nonce.Malformed, "error is not printable text of at most %d bytes", MaxFailureText)
	}
	l.Timeout, l.Error = time.Duration(v.Timeout)*time.Second, v.Error
	l.Journal, l.Round, l.Failing = v.Journal, uint64(v.Round), v.Failing
	if l.Queued, err = parseLeased(v.Queued); err != nil {
		return ProgramLease{}, err
	}
	for i, text := range v.Failures {
		if l.Failures[i], err = parseRangeSet(text, MaxFailureRuns); err != nil {
			return ProgramLease{}, err
		}
		if i > 0 && !l.Failures[i].Subtract(l.Failures[i-1]).Empty() {
			return ProgramLease{}, refuse(nonce.Malformed, "set %d of failures is not part of the one before", i)
		}
	}
	return l, nil
}
