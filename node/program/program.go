// Package program runs users' programs: handlers, work programs, and the commands of watches and locks.
//
// A program starts without a shell, with no signal ignored. To stop it, Run sends SIGTERM to it and its descendants, and SIGKILL to
// those that outlast a grace period. Linux finds descendants by their parent, their process group, their session and the variable
// P2PNODE_RUN_ID, so only an orphan that has changed the last three escapes, and with Spec.Subreaper none does. Other Unix systems
// signal the process group. Windows kills the program alone, at once.
//
// Unless Spec.Subreaper is set, Run is safe for concurrent use in any process: it starts no helper, waits for no other child and
// leaves the caller's handling of signals as it was.
//
// Not a supported API: it may change in any release.
package program

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"
)

// StopGrace is the default time between SIGTERM and SIGKILL (guess).
const StopGrace = 3 * time.Second

// The errors of Run, besides *ExitError.
var (
	ErrInterrupted = errors.New("was stopped")
	ErrTimedOut    = errors.New("did not finish in time")
	ErrNotStarted  = errors.New("could not be started") // the run never began, so it is safe to repeat
	ErrTooLarge    = errors.New("wrote too much to standard output")
	errLeftOpen    = errors.New("left a process behind that keeps its output open")
)

// ExitError means that a program ran and failed.
type ExitError struct {
	Code   int            // as a shell reports it: the exit status, or 128 plus Signal
	Signal syscall.Signal // that ended the program, or 0
}

func (e *ExitError) Error() string {
	if e.Signal != 0 {
		return "signal: " + e.Signal.String()
	}
	return fmt.Sprintf("exit status %d", e.Code)
}

// Valid reports whether command has the form of a program and its arguments.
func Valid(command []string) bool {
	return len(command) > 0 && command[0] != "" && !strings.ContainsRune(strings.Join(command, ""), 0)
}

// Find returns an error unless program can be executed from dir.
func Find(program, dir string) error {
	if strings.Contains(program, "/") && !filepath.IsAbs(program) {
		program = filepath.Join(dir, program)
	}
	_, err := exec.LookPath(program)
	if e, ok := errors.AsType[*exec.Error](err); ok {
		return fmt.Errorf("cannot run %q: %w", program, cmp.Or(errors.Unwrap(e.Err), e.Err))
	}
	return err
}

// Spec describes one run. Only Command is required.
type Spec struct {
	Command []string // the program and its arguments
	Dir     string   // the working directory
	Env     []string // NAME=VALUE, in addition to the caller's PATH, HOME, USER, LANG, TZ and TMPDIR

	Input []byte // standard input, unless Stdin is set
	Stdin *os.File
	// Stdout and Stderr, if set, get the output in place of the results of Run. Their types must be comparable.
	Stdout, Stderr io.Writer
	// MaxOutput is the limit on standard output, in bytes. If it is 0, standard output goes to the log like standard error.
	MaxOutput int
	// WholeOutput makes the run fail with errLeftOpen, and stops the descendants, if one of them keeps standard output open for Grace
	// after the program has exited. Otherwise late output is discarded.
	WholeOutput bool
	// FailedOutput makes Run return the standard output of a run that fails too, as far as MaxOutput allows.
	FailedOutput bool
	// SuccessCodes are the exit statuses besides 0 with which a run succeeds.
	SuccessCodes []int
	// Outlive lets the program survive the death of the caller. Otherwise Linux kills it then and, without Foreground and Subreaper,
	// its process group.
	Outlive bool
	// Ledger, if set, lists the run, so that the caller's successor can kill the descendants that have left that group.
	Ledger *Ledger
	// Foreground keeps the program in the caller's process group, so that it can use the terminal.
	Foreground bool

	Timeout time.Duration // 0 for none
	Grace   time.Duration // between SIGTERM and SIGKILL; 0 for StopGrace
	// ShutdownWait is how long Run waits for its context to end after SIGTERM has ended the program. A service manager signals the
	// caller and its programs together, and such a run must count as interrupted, not as failed. 0 means StopGrace, and a negative
	// value no wait.
	ShutdownWait time.Duration
	// Signals are passed on: SIGINT, SIGTERM and SIGKILL to all descendants, SIGUSR1, SIGUSR2 and SIGALRM to the program alone, and
	// others to its process group. The channel must not be closed.
	Signals <-chan syscall.Signal
	// Subreaper makes Run stop the descendants even after a program that exits by itself, except then for daemons in a session of their
	// own. On Linux the calling process adopts orphans from then on and collects the status of all its children, so it must exist only
	// to run this program.
	Subreaper bool
}

// endsWithCaller reports whether the program has a process group that must not outlive the caller. A subreaper has a guard for that.
func (s *Spec) endsWithCaller() bool { return !s.Outlive && !s.Foreground && !s.Subreaper }

// Run runs a program until it exits, its time is up or ctx ends. In the last two cases it stops the program and its descendants, and
// waits for them. It returns the standard output of a program that succeeded. log is the last 1 KiB of what the program wrote
// otherwise, or the reason why it did not start.
func Run(ctx context.Context, s Spec) (output []byte, log string, err error) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	if s.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.Timeout)
		defer cancel()
	}
	if ctx.Err() != nil {
		return nil, "", stopReason(ctx)
	}
	stdout, rest := &limitWriter{limit: s.MaxOutput, abort: abort}, &tail{}
	if s.Stdout == nil && s.MaxOutput > 0 {
		s.Stdout = stdout
	}
	s.Stdout, s.Stderr, s.Grace = cmp.Or[io.Writer](s.Stdout, rest), cmp.Or[io.Writer](s.Stderr, rest), cmp.Or(s.Grace, StopGrace)

	runtime.LockOSThread() // Linux sends the parent-death signal when the thread that started the program ends
	defer runtime.UnlockOSThread()
	marker := envRunID + "=" + rand.Text()
	defer s.Ledger.enter(marker)()
	p, err := start(&s, marker)
	if err != nil {
		return nil, err.Error(), ErrNotStarted
	}
	defer p.untie()
	err = p.supervise(ctx)
	if exit, ok := errors.AsType[*ExitError](err); ok && exit.Code == 128+int(syscall.SIGTERM) {
		select {
		case <-ctx.Done():
		case <-time.After(cmp.Or(s.ShutdownWait, StopGrace)):
		}
	}
	log = strings.ToValidUTF8(strings.TrimSpace(string(rest.kept)), "\uFFFD")
	switch {
	case err == nil && !stdout.exceeded:
		return stdout.written, log, nil
	case ctx.Err() != nil:
		p.stop()
		err = stopReason(ctx)
	}
	if s.FailedOutput {
		output = stdout.written
	}
	return output, log, err
}

// stopReason returns the error of a run whose context has ended.
func stopReason(ctx context.Context) error {
	switch {
	case context.Cause(ctx) == ErrTooLarge:
		return ErrTooLarge
	case ctx.Err() == context.DeadlineExceeded:
		return ErrTimedOut
	}
	return ErrInterrupted
}
