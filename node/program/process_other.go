//go:build unix && !linux

package program

import (
	"os"
	"os/exec"
	"syscall"
)

// tree knows no descendants here, so signals reach only the program's process group.
type tree struct{}

func (tree) start(cmd *exec.Cmd, s *Spec, _ string) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: !s.Foreground}
	return startWithDefaultSignals(cmd)
}

func (tree) wait(p *os.Process) (syscall.WaitStatus, error) { return waitFor(p) }

func (tree) rootEnded() bool { return false }

func (tree) descendants(bool) (all []descendant, complete bool) { return nil, false }

// ignoredMask adds nothing to what package signal knows.
func ignoredMask() uint64 { return 0 }
