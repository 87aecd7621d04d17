package main

import "syscall"

// ownGroup fails, because lock run must be able to kill a command together with its children when the lease ends.
func ownGroup() (*syscall.SysProcAttr, error) {
	return nil, usageError("this command needs Unix process groups, which Windows does not have")
}

// signalGroup has no group to signal, since ownGroup creates none.
func signalGroup(int, syscall.Signal) {}
