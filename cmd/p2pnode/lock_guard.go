package main

// This file holds the guard of lock run: a second process that kills the command if lock run is paused or killed.

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"github.com/spf13/cobra"
)

// guard is the handle that lock run has on its guard.
type guard struct {
	cmd      *exec.Cmd
	input    io.WriteCloser
	deadline time.Time // the last one sent
}

func startGuard() (*guard, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("starting the guard: %w", err)
	}
	g := &guard{cmd: exec.Command(self, "lock", "guard")}
	if g.cmd.SysProcAttr, err = ownGroup(); err != nil { // so that signals from the terminal do not reach it
		return nil, err
	}
	if g.input, err = g.cmd.StdinPipe(); err == nil {
		err = g.cmd.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("starting the guard: %w", err)
	}
	return g, nil
}

// watch has the guard kill a process group at the deadline, or nothing if group is 0. If the guard is gone, lock run still keeps the
// deadline itself.
func (g *guard) watch(group int, deadline time.Time) {
	if deadline.Sub(g.deadline).Abs() > deadlineCheck {
		g.deadline = deadline
		fmt.Fprintln(g.input, group, deadline.UnixMilli())
	}
}

func (g *guard) stop() {
	_ = g.cmd.Process.Kill()
	_ = g.cmd.Wait()
}

func (a *app) lockGuardCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "guard",
		Short:  "Kill a process group at a deadline, or when standard input ends (used by 'lock run')",
		Hidden: true,
		Args:   exactArgs(),
		RunE: func(*cobra.Command, []string) error {
			var group int
			timer := time.AfterFunc(time.Hour, func() {})
			for lines := bufio.NewScanner(a.in); lines.Scan(); {
				var deadline int64
				if _, err := fmt.Sscan(lines.Text(), &group, &deadline); err != nil {
					return usageError("expected a process group and a deadline: %v", err)
				}
				timer.Stop()
				watched := group
				timer = time.AfterFunc(time.Until(time.UnixMilli(deadline)), func() { signalGroup(watched, syscall.SIGKILL) })
			}
			signalGroup(group, syscall.SIGKILL)
			return nil
		},
	}
}

// startInGroup starts cmd as the leader of a new process group, and returns a channel that is closed when it has exited.
func startInGroup(cmd *exec.Cmd) (<-chan struct{}, error) {
	var err error
	if cmd.SysProcAttr, err = ownGroup(); err != nil {
		return nil, err
	}
	dieWithParent(cmd.SysProcAttr)
	started, exited := make(chan error), make(chan struct{})
	go func() {
		runtime.LockOSThread() // Linux sends the parent-death signal when the thread that started the child ends
		defer runtime.UnlockOSThread()
		defer close(exited)
		err := cmd.Start()
		if started <- err; err == nil {
			_ = cmd.Wait() // the caller reads cmd.ProcessState
		}
	}()
	return exited, <-started
}
