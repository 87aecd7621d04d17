package nonce

// This file holds the outputs and the failures of a job.

import (
	"time"
)

// Output is one item of a list, or one result, failed cell or unreached part of a range.
type Output struct {
	Range   Range   // the item's index, the result's nonce, or the nonces of the cell or part
	Item    string  // of a list
	State   State   // Done, Failed, or Running for an item without output and for a part that an ended job did not reach
	Value   string  // what the program printed for an item, or a result's JSON value or hash
	Worker  ID      // that reported Value or Failure
	Failure Failure // of the latest run, unless the state is Done

	Took time.Duration // of the run that gave Value or Failure; 0 if it is unknown
}

// MaxStderr is the limit on Failure.Stderr, in bytes. It is a guess.
const MaxStderr = 1 << 10

// Failure describes a failed run of a program. The zero value means no failure.
type Failure struct {
	Cause      string // at most MaxFailureText bytes of printable text
	ExitStatus int    // as a shell reports it; 0 if the program did not exit by itself, or if its output was invalid
	Stderr     string // the end of standard error: at most MaxStderr bytes of UTF-8, which may include control characters
	Sealed     string // Stderr, encrypted for the worker and the submitter; only records from before release 0.8 have Stderr itself
	Stdout     string // what the program printed for an item of a list; any data
	StdoutCut  bool   // Stdout is only the beginning of that
	Died       bool   // the worker died during the run
	NoRoom     bool   // the results exceeded Job.Room, which ends the job
}

// Brief returns f with at most the first KiB of its standard output.
func (f Failure) Brief() Failure { return f.WithStdoutUpTo(MaxStderr) }

// WithStdoutUpTo returns f with at most limit bytes of its standard output.
func (f Failure) WithStdoutUpTo(limit int) Failure {
	if len(f.Stdout) > limit {
		f.Stdout, f.StdoutCut = f.Stdout[:limit], true
	}
	return f
}
