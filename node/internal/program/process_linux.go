package program

import "syscall"

// processAttributes also makes the program die with the node, so that it cannot overlap with its repetition after a crash.
func processAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
