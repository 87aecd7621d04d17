package testnet

// This file finds, signals and stops the processes of nodes.
//
// A node's standard input is its pid file, which is locked before the process starts. The system releases that lock when the process
// ends, however it ends. The pid in a locked file is therefore the node's, and a pid in an unlocked file is never used.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/rogpeppe/go-internal/robustio"

	"github.com/p2pnode/p2pnode/node"
)

const (
	pollProcess = 5 * time.Millisecond // testing a lock costs tens of microseconds
	killWait    = 5 * time.Second      // after SIGKILL; exceeded only if the kernel hangs
	pidWait     = 5 * time.Second      // for the pid of a process that is starting (guess)
)

// Files in a node's home.
const (
	pidFile     = "pid"
	pausedFile  = "paused" // exists from Pause until Resume or the next start
	dataDirLock = "LOCK"   // see node.LockDir
)

// process is one run of the node in a home directory.
type process struct {
	pid  int
	home string
}

// createPIDFile replaces the files of the previous process in home with an empty, locked pid file.
func createPIDFile(home string) (*os.File, error) {
	for _, name := range []string{pidFile, pausedFile} {
		if err := robustio.RemoveAll(filepath.Join(home, name)); err != nil {
			return nil, err
		}
	}
	f, err := os.OpenFile(filepath.Join(home, pidFile), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	if err := hold(f); err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", f.Name(), err), f.Close())
	}
	return f, nil
}

// findProcess returns the process of the node in home, or os.ErrProcessDone if there is none.
func findProcess(home string) (process, error) {
	file := filepath.Join(home, pidFile)
	for began := time.Now(); time.Since(began) < pidWait; time.Sleep(pollProcess) {
		pid := readPID(file)
		held, err := isHeld(file)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return process{}, err
		}
		if !held {
			return dataDirHolder(home)
		}
		if pid > 0 && pid == readPID(file) { // otherwise a restart has replaced the file
			return process{pid: pid, home: home}, nil
		}
		// The command that starts the node has not written the pid yet, or was killed before it could.
		if p, err := dataDirHolder(home); err == nil {
			return p, nil
		}
	}
	return process{}, fmt.Errorf("%s is locked, but names no process: find the node with 'ps', and kill it", file)
}

// readPID returns the pid in file, or 0 if it holds none.
func readPID(file string) (pid int) {
	text, _ := os.ReadFile(file) // a missing file holds none
	if _, err := fmt.Sscanf(string(text), "%d\n", &pid); err != nil {
		return 0
	}
	return pid
}

// dataDirHolder returns the node that has locked home as its data directory, or os.ErrProcessDone. This finds nodes without a locked
// pid file, such as those that release 0.6 or the user started.
func dataDirHolder(home string) (process, error) {
	info, err := node.ReadLock(home)
	if err != nil || info.PID <= 0 {
		return process{}, os.ErrProcessDone
	}
	if info.API == "" { // a command such as init
		return process{}, os.ErrProcessDone
	}
	held, err := isHeld(filepath.Join(home, dataDirLock))
	if err != nil {
		return process{}, err
	}
	if !held {
		return process{}, os.ErrProcessDone
	}
	return process{pid: info.PID, home: home}, nil
}

// alive reports whether this process is still running.
func (p process) alive() bool {
	now, err := findProcess(p.home)
	return err == nil && now == p
}

// paused reports whether Pause has stopped the process.
func (p process) paused() bool {
	_, err := os.Stat(filepath.Join(p.home, pausedFile))
	return err == nil
}

// signal sends sig to this process, or returns os.ErrProcessDone.
func (p process) signal(sig syscall.Signal) error {
	// The handle is taken before the check. On Linux and Windows it cannot come to mean another process afterwards.
	h, err := os.FindProcess(p.pid)
	if err == nil {
		defer h.Release()
	}
	if !p.alive() {
		return os.ErrProcessDone
	}
	if err != nil {
		return err
	}
	return h.Signal(sig)
}

// gone waits until the process has exited or ctx is done.
func (p process) gone(ctx context.Context) error {
	tick := time.NewTicker(pollProcess)
	defer tick.Stop()
	for p.alive() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
	}
	return nil
}

// stop sends SIGTERM to all of ps, and SIGKILL to those still running after grace or when ctx is done. It returns how
// many were running.
func stop(ctx context.Context, grace time.Duration, ps []process) (int, error) {
	ps = slices.DeleteFunc(slices.Clone(ps), func(p process) bool { return !p.alive() })
	for _, p := range ps {
		if err := p.terminate(); err != nil && !errors.Is(err, os.ErrProcessDone) {
			return 0, fmt.Errorf("stop process %d: %w", p.pid, err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	for _, p := range ps {
		if p.gone(ctx) == nil {
			continue
		}
		if err := kill(p); err != nil {
			return 0, err
		}
	}
	return len(ps), nil
}

// kill sends SIGKILL to p and waits for it to exit.
func kill(p process) error {
	if err := p.signal(syscall.SIGKILL); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("kill process %d: %w", p.pid, err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), killWait)
	defer cancel()
	if err := p.gone(ctx); err != nil {
		return fmt.Errorf("process %d is still running after SIGKILL: %w", p.pid, err)
	}
	return nil
}

// writeFile atomically replaces the contents of file with data.
func writeFile(file string, data []byte) error {
	tmp := file + ".tmp"
	if err := os.WriteFile(tmp, data, 0o600); err != nil {
		return err
	}
	return robustio.Rename(tmp, file)
}
