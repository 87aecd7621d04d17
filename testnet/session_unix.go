//go:build unix

package testnet

import "syscall"

// ownSession returns the attributes of a process that outlives the terminal that started it.
func ownSession() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// The signals that pause and resume a process.
const sigStop, sigCont = syscall.SIGSTOP, syscall.SIGCONT
