// This file starts, supervises and stops a program.

package program

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"
)

const (
	// maxPoll is the longest pause between two checks for remaining descendants (guess).
	maxPoll = 100 * time.Millisecond
	// killWait bounds the wait for descendants that SIGKILL does not end, such as those of another user (guess).
	killWait = 3 * time.Second
)

// process is a program that has started.
type process struct {
	spec    *Spec
	main    *os.Process
	tree    tree
	streams streams
	untie   func() // undoes the tether

	exited        chan struct{} // closed when result is set
	result        error
	interrupted   bool      // a signal to stop has been sent
	sparesDaemons bool      // see Spec.Subreaper
	terminated    bool      // SIGTERM has been sent; a second one could interrupt the clean-up
	killed        time.Time // when SIGKILL was first sent
	stopped       bool
}

// start starts a program. The goroutine must be locked to its thread.
func start(s *Spec, marker string) (*process, error) {
	if !Valid(s.Command) {
		return nil, errors.New("the command is empty or contains a NUL byte")
	}
	cmd := exec.Command(s.Command[0], s.Command[1:]...)
	cmd.Dir, cmd.Env = s.Dir, slices.Concat(inheritedEnv(), s.Env, []string{marker})
	p := &process{spec: s, exited: make(chan struct{}), untie: func() {}}
	err := p.streams.connect(cmd, s)
	if err == nil {
		err = p.tree.start(cmd, s, marker)
	}
	if p.streams.closeChildEnds(); err != nil {
		p.streams.finish(0)
		return nil, err
	}
	p.main = cmd.Process
	if s.endsWithCaller() {
		p.untie = tether(p.main.Pid)
	}
	go func() {
		defer close(p.exited)
		p.result = resultOf(p.tree.wait(p.main))
	}()
	return p, nil
}

func waitFor(p *os.Process) (status syscall.WaitStatus, err error) {
	state, err := p.Wait()
	if err != nil {
		return status, err
	}
	return state.Sys().(syscall.WaitStatus), nil
}

func resultOf(status syscall.WaitStatus, err error) error {
	switch {
	case err != nil:
		return fmt.Errorf("ended with an unknown status: %w", err)
	case status.Signaled():
		return fmt.Errorf("ended with %w", &ExitError{128 + int(status.Signal()), status.Signal()})
	case status.ExitStatus() != 0:
		return fmt.Errorf("ended with %w", &ExitError{Code: status.ExitStatus()})
	}
	return nil
}

// supervise returns when the program has ended and its output is collected.
func (p *process) supervise(ctx context.Context) error {
	err := p.await(ctx)
	exit, _ := errors.AsType[*ExitError](err)
	if exit != nil && exit.Signal == 0 && slices.Contains(p.spec.SuccessCodes, exit.Code) {
		err = nil
	}
	p.sparesDaemons = p.spec.Subreaper && !p.interrupted && (err == nil || exit != nil && exit.Signal == 0)
	if err == ErrInterrupted || p.spec.Subreaper {
		p.stop()
	}
	if err != nil || !p.spec.WholeOutput {
		p.streams.finish(lateOutput)
	} else if !p.streams.finish(p.spec.Grace) {
		p.stop()
		return errLeftOpen
	}
	return err
}

// await passes signals on until the program exits or ctx ends.
func (p *process) await(ctx context.Context) error {
	for {
		select {
		case sig := <-p.spec.Signals:
			p.signal(sig)
		case <-p.exited:
			return p.result
		case <-ctx.Done():
			if p.hasExited() || p.tree.rootEnded() { // after a stall of this process, the status may not be collected yet
				<-p.exited
				return p.result
			}
			return ErrInterrupted
		}
	}
}

func (p *process) hasExited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

func isStop(sig syscall.Signal) bool {
	return sig == syscall.SIGINT || sig == syscall.SIGTERM || sig == syscall.SIGKILL
}

func (p *process) signal(sig syscall.Signal) {
	p.interrupted = p.interrupted || isStop(sig)
	p.terminated = p.terminated || sig == syscall.SIGTERM
	if sig == syscall.SIGKILL && p.killed.IsZero() {
		p.killed = time.Now()
	}
	p.send(sig)
}

// stop ends the program and its descendants, and waits for them.
func (p *process) stop() {
	if p.stopped {
		return
	}
	if p.stopped = true; !p.terminated {
		p.signal(syscall.SIGTERM)
	}
	grace := time.After(p.spec.Grace)
	for pause := time.Millisecond; !p.hasExited() || p.hasDescendants(); pause = min(2*pause, maxPoll) {
		if !p.killed.IsZero() {
			if time.Since(p.killed) > killWait {
				break
			}
			p.send(syscall.SIGKILL) // again, for processes that were forked during the last search
		}
		select {
		case sig := <-p.spec.Signals:
			p.signal(sig)
		case <-grace:
			p.signal(syscall.SIGKILL)
		case <-time.After(pause):
		}
	}
	<-p.exited
}
