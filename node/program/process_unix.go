//go:build unix

package program

import (
	"io"
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"syscall"
)

// descendant is a running process of a run.
type descendant struct{ pid, group int }

// dispositions serializes changes to the handling of signals.
var dispositions sync.Mutex

// startWithDefaultSignals starts cmd. A child inherits ignored signals, but not handlers, so the signals that this process ignores are
// caught and dropped for the moment.
func startWithDefaultSignals(cmd *exec.Cmd) error {
	dispositions.Lock()
	ignored := ignoredSignals()
	if len(ignored) == 0 {
		dispositions.Unlock()
		return cmd.Start()
	}
	defer dispositions.Unlock()
	signal.Notify(make(chan os.Signal, 1), ignored...)
	defer signal.Ignore(ignored...)
	return cmd.Start()
}

func ignoredSignals() (ignored []os.Signal) {
	mask := ignoredMask()
	for sig := syscall.Signal(1); sig < 32; sig++ {
		if signal.Ignored(sig) || mask&(1<<(sig-1)) != 0 {
			ignored = append(ignored, sig)
		}
	}
	return ignored
}

// send delivers a signal as Spec.Signals describes.
func (p *process) send(sig syscall.Signal) {
	switch sig {
	case syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGALRM: // they would end children that do not expect them
		_ = p.main.Signal(sig)
	case syscall.SIGINT, syscall.SIGTERM, syscall.SIGKILL:
		all, _ := p.tree.descendants(p.sparesDaemons) // first, while their parents still run
		p.sendTo(all, sig)
		p.sendTo(all, syscall.SIGCONT) // a paused process cannot clean up
	default:
		p.sendTo(nil, sig)
	}
}

// sendTo signals the program's process group and the given processes, each once. Any of them may have ended.
func (p *process) sendTo(all []descendant, sig syscall.Signal) {
	leader := p.main.Pid
	if group, err := syscall.Getpgid(leader); err == nil && group != leader {
		_ = p.main.Signal(sig)
	}
	_ = syscall.Kill(-leader, sig)
	for _, d := range all {
		if d.group != leader && d.pid != leader {
			_ = syscall.Kill(d.pid, sig)
		}
	}
}

func (p *process) hasDescendants() bool {
	all, complete := p.tree.descendants(p.sparesDaemons)
	return len(all) > 0 || !complete && syscall.Kill(-p.main.Pid, 0) == nil
}

// copyPending copies what a non-blocking pipe holds now, and reports whether it has ended. On a busy machine a deadline can pass before
// the program's own output has been read.
func copyPending(dst io.Writer, pipe *os.File) (ended bool) {
	raw, err := pipe.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) {
		buffer := make([]byte, 64<<10)
		for range 17 { // a pipe holds at most 1 MiB
			n, err := syscall.Read(int(fd), buffer)
			if n <= 0 {
				ended = err == nil
				return
			}
			_, _ = dst.Write(buffer[:n])
		}
	})
	return ended
}
