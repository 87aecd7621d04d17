// This file runs a handler's program.

package handler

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

	"github.com/p2pnode/p2pnode/node/query"
)

const (
	// stopGrace is the time between SIGTERM and SIGKILL, and how long the output of a program that has exited may stay open (guess).
	stopGrace = 3 * time.Second
	// keptOutput is how much of the end of a program's output is logged, in bytes.
	keptOutput = 1 << 10
)

// inherited are the variables of the node's environment that programs get. Others may hold the node's secrets.
var inherited = []string{"PATH", "HOME", "USER", "LANG", "TZ", "TMPDIR"}

// The errors of a run. An asker gets their text, so they contain neither paths nor output.
var (
	errInterrupted = errors.New("the handler was stopped because the member is shutting down")
	errTimedOut    = errors.New("the handler did not finish in time")
	errNotStarted  = errors.New("the handler's program could not be started")
	errTooLarge    = fmt.Errorf("the handler wrote more than %d bytes to standard output", query.MaxPayload)
	errLeftOpen    = errors.New("the handler left a process behind that keeps its output open")
)

// findProgram returns an error unless program can be executed from dir.
func findProgram(program, dir string) error {
	if strings.Contains(program, "/") && !filepath.IsAbs(program) {
		program = filepath.Join(dir, program)
	}
	_, err := exec.LookPath(program)
	if e, ok := errors.AsType[*exec.Error](err); ok {
		return fmt.Errorf("cannot run %q: %w", program, cmp.Or(errors.Unwrap(e.Err), e.Err))
	}
	return err
}

// run runs the program for one trigger, and logs and counts the result. For a query it returns the answer.
func (h *handler) run(ctx context.Context, t trigger) ([]byte, error) {
	h.update(func(s *Status) { s.Running = true })
	began := time.Now()
	answer, output, err := h.execute(ctx, t)
	h.update(func(s *Status) {
		s.Running = false
		switch err {
		case errInterrupted:
			return
		case nil:
			s.Succeeded++
		case errTimedOut:
			s.TimedOut++
		default:
			s.Failed++
		}
		s.LastRun, s.LastError = time.Now(), ""
		if err != nil {
			s.LastError = strings.TrimSuffix(err.Error()+": "+output, ": ")
		}
	})
	attrs := []any{"name", t.name, "id", t.id, "from", t.from, "took", time.Since(began), "output", output}
	switch err {
	case nil:
		h.log.Debug("a handler ran", attrs...)
	case errInterrupted:
		h.log.Info("a handler was interrupted by the shutdown", attrs...)
	default:
		h.log.Warn("a handler failed", append(attrs, "error", err)...)
	}
	return answer, err
}

// execute runs the program. output is the end of what it wrote besides an answer, or the reason why it did not start.
func (h *handler) execute(ctx context.Context, t trigger) (answer []byte, output string, err error) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	ctx, cancel := context.WithTimeout(ctx, h.cfg.Timeout)
	defer cancel()
	kind, _ := h.cfg.trigger()
	stdout, rest := &answerWriter{abort: abort}, &tail{}
	cmd := exec.CommandContext(ctx, h.cfg.Command[0], h.cfg.Command[1:]...)
	cmd.Dir, cmd.Env = h.o.DataDir, h.environment(kind, t)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(t.payload), rest, rest
	if kind == onQuery {
		cmd.Stdout = stdout
	}
	// The program leads a process group, so that its children can be stopped with it.
	cmd.SysProcAttr = processAttributes()
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = stopGrace

	runtime.LockOSThread() // Linux sends the parent-death signal when the thread that started the program ends
	defer runtime.UnlockOSThread()
	err = cmd.Run()
	if err != nil && ctx.Err() != nil && cmd.Process != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // fails if no child is left
	}
	if terminated(cmd.ProcessState) {
		// A service manager signals the node and its programs together. If the program ends first, its run must still count as
		// interrupted, or the event would be skipped.
		select {
		case <-ctx.Done():
		case <-time.After(stopGrace):
		}
	}
	output = strings.ToValidUTF8(strings.TrimSpace(string(rest.kept)), "\uFFFD")
	switch cause := context.Cause(ctx); {
	case cause == errTooLarge:
		return nil, output, errTooLarge
	case err == nil, errors.Is(err, exec.ErrWaitDelay) && kind != onQuery:
		return stdout.answer, output, nil
	case ctx.Err() == context.DeadlineExceeded:
		return nil, output, errTimedOut
	case cause != nil:
		return nil, output, errInterrupted
	case cmd.Process == nil:
		return nil, err.Error(), errNotStarted
	case errors.Is(err, exec.ErrWaitDelay):
		return nil, output, errLeftOpen
	}
	return nil, output, fmt.Errorf("the handler ended with %w", err)
}

// terminated reports whether a program was ended by SIGTERM, or is a shell that reports this of its child.
func terminated(p *os.ProcessState) bool {
	if p == nil {
		return false
	}
	status, _ := p.Sys().(syscall.WaitStatus)
	return status.Signal() == syscall.SIGTERM || status.ExitStatus() == 128+int(syscall.SIGTERM)
}

func (h *handler) environment(kind string, t trigger) []string {
	env := []string{
		"P2PNODE_HOME=" + h.o.DataDir, "P2PNODE_EVENT=" + kind, "P2PNODE_NAME=" + t.name, "P2PNODE_ID=" + t.id, "P2PNODE_FROM=" + t.from.String(),
	}
	if t.change != "" {
		env = append(env, "P2PNODE_CHANGE="+t.change)
	}
	for _, name := range inherited {
		if value, ok := os.LookupEnv(name); ok {
			env = append(env, name+"="+value)
		}
	}
	return env
}

// answerWriter collects the answer to a query, and aborts the run if it grows too large.
type answerWriter struct {
	answer []byte
	abort  context.CancelCauseFunc
}

func (w *answerWriter) Write(p []byte) (int, error) {
	if len(w.answer)+len(p) > query.MaxPayload {
		w.abort(errTooLarge)
		return 0, errTooLarge
	}
	w.answer = append(w.answer, p...)
	return len(p), nil
}

// tail keeps the last keptOutput bytes that are written to it.
type tail struct{ kept []byte }

func (w *tail) Write(p []byte) (int, error) {
	w.kept = append(w.kept, p[max(0, len(p)-keptOutput):]...)
	w.kept = w.kept[max(0, len(w.kept)-keptOutput):]
	return len(p), nil
}
