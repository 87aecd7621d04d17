package program

import (
	"os"
	"syscall"
)

func processAttributes() *syscall.SysProcAttr { return nil }

// signalGroup kills p, but not its children: Windows has neither signals nor Unix process groups.
func signalGroup(p *os.Process, _ syscall.Signal) error { return p.Kill() }
