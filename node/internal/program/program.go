// Package program runs the programs that a node's configuration names: without a shell, in a process group of their own, with a
// minimal environment and a bound on their output.
package program

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"
)

const (
	// StopGrace is the time between SIGTERM and SIGKILL, and how long the output of a program that has exited may stay open (guess).
	StopGrace = 3 * time.Second
	// KeptLog is how much of the end of a program's log is kept, in bytes.
	KeptLog = 1 << 10
)

// inherited are the variables of the node's environment that programs get. Others may hold the node's secrets.
var inherited = []string{"PATH", "HOME", "USER", "LANG", "TZ", "TMPDIR"}

// The errors of Run, besides *exec.ExitError.
var (
	ErrInterrupted = errors.New("was stopped")
	ErrTimedOut    = errors.New("did not finish in time")
	ErrNotStarted  = errors.New("could not be started")
	ErrTooLarge    = errors.New("wrote too much to standard output")
	ErrLeftOpen    = errors.New("left a process behind that keeps its output open")
)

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

// Spec describes one run.
type Spec struct {
	Command []string // the program and its arguments
	Dir     string   // the working directory
	Env     []string // NAME=VALUE, in addition to the inherited variables
	Input   []byte   // standard input
	Timeout time.Duration
	// MaxOutput is the limit on standard output, in bytes. If it is 0, standard output goes to the log like standard error.
	MaxOutput int
	// ShutdownWait is how long Run waits for its context to end after another process has terminated the program. 0 means StopGrace.
	ShutdownWait time.Duration
}

// Run runs a program until it exits, its time is up or ctx ends; the last two stop its whole process group. It returns the standard
// output of a program that succeeded. log is the end of what the program wrote otherwise, or the reason why it did not start.
func Run(ctx context.Context, s Spec) (output []byte, log string, err error) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	stdout, rest := &limitWriter{limit: s.MaxOutput, abort: abort}, &tail{}
	cmd := exec.CommandContext(ctx, s.Command[0], s.Command[1:]...)
	cmd.Dir, cmd.Env = s.Dir, append(inheritedEnv(), s.Env...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(s.Input), rest, rest
	if s.MaxOutput > 0 {
		cmd.Stdout = stdout
	}
	// The program leads a process group, so that its children can be stopped with it.
	cmd.SysProcAttr = processAttributes()
	cmd.Cancel = func() error { return signalGroup(cmd.Process, syscall.SIGTERM) }
	cmd.WaitDelay = StopGrace

	runtime.LockOSThread() // Linux sends the parent-death signal when the thread that started the program ends
	defer runtime.UnlockOSThread()
	err = cmd.Run()
	if err != nil && cmd.Process != nil && (ctx.Err() != nil || s.MaxOutput > 0 && errors.Is(err, exec.ErrWaitDelay)) {
		_ = signalGroup(cmd.Process, syscall.SIGKILL) // fails if no child is left
	}
	if terminated(cmd.ProcessState) {
		// A service manager signals the node and its programs together. If the program ends first, its run must still count as
		// interrupted, not as failed.
		select {
		case <-ctx.Done():
		case <-time.After(cmp.Or(s.ShutdownWait, StopGrace)):
		}
	}
	log = strings.ToValidUTF8(strings.TrimSpace(string(rest.kept)), "\uFFFD")
	switch cause := context.Cause(ctx); {
	case cause == ErrTooLarge:
		return nil, log, ErrTooLarge
	case err == nil, errors.Is(err, exec.ErrWaitDelay) && s.MaxOutput == 0:
		return stdout.written, log, nil
	case ctx.Err() == context.DeadlineExceeded:
		return nil, log, ErrTimedOut
	case cause != nil:
		return nil, log, ErrInterrupted
	case cmd.Process == nil:
		return nil, err.Error(), ErrNotStarted
	case errors.Is(err, exec.ErrWaitDelay):
		return nil, log, ErrLeftOpen
	}
	return nil, log, fmt.Errorf("ended with %w", err)
}

// terminated reports whether a program was ended by SIGTERM, or is a shell that reports this of its child.
func terminated(p *os.ProcessState) bool {
	if p == nil {
		return false
	}
	status, _ := p.Sys().(syscall.WaitStatus)
	return status.Signal() == syscall.SIGTERM || status.ExitStatus() == 128+int(syscall.SIGTERM)
}

// inheritedEnv never returns nil, which os/exec would replace with the whole environment.
func inheritedEnv() []string {
	env := []string{}
	for _, name := range inherited {
		if value, ok := os.LookupEnv(name); ok {
			env = append(env, name+"="+value)
		}
	}
	return env
}

// limitWriter collects a program's output, and aborts the run if it grows too large.
type limitWriter struct {
	written []byte
	limit   int
	abort   context.CancelCauseFunc
}

func (w *limitWriter) Write(p []byte) (int, error) {
	if len(w.written)+len(p) > w.limit {
		w.abort(ErrTooLarge)
		return 0, ErrTooLarge
	}
	w.written = append(w.written, p...)
	return len(p), nil
}

// tail keeps the last KeptLog bytes that are written to it.
type tail struct{ kept []byte }

func (w *tail) Write(p []byte) (int, error) {
	w.kept = append(w.kept, p[max(0, len(p)-KeptLog):]...)
	w.kept = w.kept[max(0, len(w.kept)-KeptLog):]
	return len(p), nil
}
