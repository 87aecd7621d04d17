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

// isHeld reports whether a process has an exclusive lock on file.
func isHeld(file string) (bool, error) {
	probe := flock.New(file, flock.SetFlag(os.O_RDONLY))
	defer probe.Close()
	free, err := probe.TryRLock()
	return err == nil && !free, err
}

// terminate asks the node to leave its network and exit.
func (p process) terminate() error {
	if err := p.signal(syscall.SIGTERM); err != nil {
		return err
	}
	return p.setPaused(false)
}

// setPaused pauses or resumes the process.
func (p process) setPaused(paused bool) error {
	if paused {
		return p.signal(syscall.SIGSTOP)
	}
	return p.signal(syscall.SIGCONT)
}

// become replaces this process with a program. It returns only an error.
func become(path string, argv, env []string) error {
	return fmt.Errorf("run %s: %w", path, syscall.Exec(path, argv, env))
}
