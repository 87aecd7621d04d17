//go:build unix

package program

import (
	"os"
	"syscall"
)

// signalGroup signals the process group that p leads.
func signalGroup(p *os.Process, signal syscall.Signal) error { return syscall.Kill(-p.Pid, signal) }
