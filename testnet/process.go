package testnet

// This file finds, signals and stops the processes of nodes.
//
// A node's standard input is its pid file, which is locked before the process starts. The system releases that lock when the process
// ends, however it ends, so a pid in an unlocked file is never used. A lock is also visible in other containers and on other machines,
// where the pid is that of an unrelated program. A process is therefore signalled only if its pid is known to be valid here.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/rogpeppe/go-internal/robustio"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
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

// Process is one run of the node in a home directory.
type Process struct {
	PID   int
	home  string
	local bool // pid is valid here, so the process may be signalled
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

// writePID writes the two lines of a pid file: the pid of a child of this process, and where it is valid.
func writePID(f *os.File, pid int) error {
	_, err := fmt.Fprintf(f, "%d\n%s\n", pid, pidSpace())
	return err
}

// readPID returns what writePID wrote. pid is 0 if the file holds none.
func readPID(file string) (pid int, space string) {
	text, _ := os.ReadFile(file) // a missing file holds none
	if _, err := fmt.Sscanf(string(text), "%d\n", &pid); err != nil {
		return 0, ""
	}
	_, space, _ = strings.Cut(string(text), "\n")
	return pid, strings.TrimSpace(space)
}

// findProcess returns the process of the node in home, or os.ErrProcessDone if there is none.
func findProcess(home string) (Process, error) {
	file := filepath.Join(home, pidFile)
	for began := time.Now(); time.Since(began) < pidWait; time.Sleep(pollProcess) {
		pid, space := readPID(file)
		local := space != "" && space == pidSpace()
		held, err := isHeld(file)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return Process{}, err
		}
		if !held {
			return dataDirHolder(home)
		}
		if again, _ := readPID(file); pid > 0 && pid == again { // otherwise a restart has replaced the file
			return Process{PID: pid, home: home, local: local}, nil
		}
		// The command that starts the node has not written the pid yet, or was killed before it could.
		if p, err := dataDirHolder(home); err == nil {
			return p, nil
		}
	}
	return Process{}, fmt.Errorf("%s is locked, but names no process: find the node with 'ps', and kill it", file)
}

// dataDirHolder returns the node that uses home as its data directory, or os.ErrProcessDone. This finds a node without a locked pid
// file, such as one that the user started. It does not test the directory's lock, which would make a starting node fail.
func dataDirHolder(home string) (Process, error) {
	info, err := node.ReadLock(home)
	if err != nil || info.PID <= 0 {
		return Process{}, os.ErrProcessDone
	}
	if info.API == "" { // a command such as init
		return Process{}, os.ErrProcessDone
	}
	if hasOpen(info.PID, filepath.Join(home, dataDirLock)) {
		return Process{PID: info.PID, home: home, local: true}, nil
	}
	if withNodeOf(home, func(context.Context, *api.Client) {}) {
		return Process{PID: info.PID, home: home}, nil
	}
	return Process{}, os.ErrProcessDone
}

// withNodeOf calls f if the node that uses home answers on its API, and reports whether it did. The address may lead to another
// node if this one has crashed, or if home is a copy.
func withNodeOf(home string, f func(context.Context, *api.Client)) bool {
	info, _ := node.ReadLock(home) // without an address, the client fails
	c, err := api.NewClient(info.API)
	if err != nil {
		return false
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), lookTimeout)
	defer cancel()
	if self, err := c.Node(ctx); err != nil || !samePath(self.Home, home) {
		return false
	}
	f(ctx, c)
	return true
}

// awaitUnused waits until no process uses home, including those that findProcess cannot see. It takes the directory's lock to
// find out, so call it only to start a node there, or to delete it.
func awaitUnused(home string) error {
	for began := time.Now(); ; time.Sleep(lockPoll) {
		release, err := node.LockDir(home, node.LockInfo{PID: os.Getpid(), Started: time.Now()})
		if err == nil {
			return release()
		}
		if e, ok := errors.AsType[*node.Error](err); !ok || e.Code != node.CodeDataDirLocked {
			return nil // such as a full disk, which must not keep a testnet from being deleted
		}
		if time.Since(began) > leaveGrace {
			return node.NewError(node.CodeTestnetRuns, err, err.Error(), "stop that process, in the container or on the machine where it runs")
		}
	}
}

// Alive reports whether this process is still running.
func (p Process) Alive() bool {
	now, err := findProcess(p.home)
	return err == nil && now.PID == p.PID
}

// paused reports whether Pause has stopped the process.
func (p Process) paused() bool {
	_, err := os.Stat(filepath.Join(p.home, pausedFile))
	return err == nil
}

// Signal sends sig to this process, or returns os.ErrProcessDone.
func (p Process) Signal(sig syscall.Signal) error {
	// The handle is taken before the check. On Linux and Windows it cannot come to mean another process afterwards.
	h, err := os.FindProcess(p.PID)
	if err == nil {
		defer h.Release()
	}
	if !p.Alive() {
		return os.ErrProcessDone
	}
	if !p.local {
		return node.NewError(node.CodeTestnetRuns, nil,
			fmt.Sprintf("the node in %s was not started by a testnet command here, so pid %d may be another program", p.home, p.PID),
			"run this command in the container or on the machine where the node runs, or stop the node by other means")
	}
	if err != nil {
		return err
	}
	return h.Signal(sig)
}

// terminate asks the node to leave its network and exit. One that cannot get SIGTERM is asked through its API.
func (p Process) terminate() error {
	if !p.local || runtime.GOOS == "windows" {
		withNodeOf(p.home, func(ctx context.Context, c *api.Client) { _ = c.Stop(ctx) }) // stop reports a node that goes on
		return nil
	}
	if err := p.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	return p.setPaused(false)
}

// Gone waits until the process has exited or ctx is done.
func (p Process) Gone(ctx context.Context) error {
	tick := time.NewTicker(pollProcess)
	defer tick.Stop()
	for p.Alive() {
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
func stop(ctx context.Context, grace time.Duration, ps []Process) (int, error) {
	ps = slices.DeleteFunc(slices.Clone(ps), func(p Process) bool { return !p.Alive() })
	for _, p := range ps {
		if err := p.terminate(); err != nil && !errors.Is(err, os.ErrProcessDone) {
			return 0, fmt.Errorf("stop process %d: %w", p.PID, err)
		}
	}
	if slices.ContainsFunc(ps, func(p Process) bool { return !p.local }) {
		grace = max(grace, leaveGrace) // SIGKILL cannot follow
	}
	ctx, cancel := context.WithTimeout(ctx, grace)
	defer cancel()
	var firstErr error
	for _, p := range ps {
		if p.Gone(ctx) != nil {
			firstErr = cmp.Or(firstErr, kill(p))
		}
	}
	if firstErr != nil {
		return 0, firstErr
	}
	return len(ps), nil
}

// kill sends SIGKILL to p and waits for it to exit.
func kill(p Process) error {
	if err := p.Signal(syscall.SIGKILL); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("kill process %d: %w", p.PID, err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), killWait)
	defer cancel()
	if err := p.Gone(ctx); err != nil {
		return fmt.Errorf("process %d is still running after SIGKILL: %w", p.PID, err)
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
