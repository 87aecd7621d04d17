//go:build unix

package testnet

import (
	"fmt"
	"os"
	"syscall"

	"github.com/gofrs/flock"
	"golang.org/x/sys/unix"
)

// ownSession returns the attributes of a process that outlives the terminal that started it.
func ownSession() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// hold locks f until it is closed, both here and in the processes that inherit it.
func hold(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_EX) }

// isHeld reports whether a process holds a pid file. The shared lock that it takes to find out only delays hold.
func isHeld(file string) (bool, error) {
	probe := flock.New(file, flock.SetFlag(os.O_RDONLY))
	defer probe.Close()
	free, err := probe.TryRLock()
	return err == nil && !free, err
}

// setPaused pauses or resumes the process.
func (p Process) setPaused(paused bool) error {
	if paused {
		return p.Signal(syscall.SIGSTOP)
	}
	return p.Signal(syscall.SIGCONT)
}

// become replaces this process with a program. It returns only an error.
func become(path string, argv, env []string) error {
	return fmt.Errorf("run %s: %w", path, syscall.Exec(path, argv, env))
}
