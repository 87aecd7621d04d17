package testnet

import "syscall"

// ownSession returns the attributes of a process that Ctrl-C in its parent's console does not reach.
func ownSession() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}
