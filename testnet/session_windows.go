package testnet

import "syscall"

// ownSession returns the attributes of a process that Ctrl-C in its parent's console does not reach.
func ownSession() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}

// Linux's signals that pause and resume a process. Windows refuses to send them.
const sigStop, sigCont = syscall.Signal(19), syscall.Signal(18)
