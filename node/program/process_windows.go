package program

import (
	"io"
	"os"
	"os/exec"
	"syscall"
)

// tree knows no descendants: Windows has neither signals nor Unix process groups.
type tree struct{}

func (tree) start(cmd *exec.Cmd, _ *Spec, _ string) error { return cmd.Start() }

func (tree) wait(p *os.Process) (syscall.WaitStatus, error) { return waitFor(p) }

func (tree) rootEnded() bool { return false }

func (p *process) send(sig syscall.Signal) {
	if isStop(sig) {
		_ = p.main.Kill()
	}
}

func (p *process) hasDescendants() bool { return false }

// copyPending follows a read deadline, which pipes do not have here.
func copyPending(io.Writer, *os.File) bool { return false }
