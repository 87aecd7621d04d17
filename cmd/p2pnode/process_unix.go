//go:build unix

package main

import "syscall"

// ownGroup returns the attributes of a process that leads a new process group.
func ownGroup() (*syscall.SysProcAttr, error) { return &syscall.SysProcAttr{Setpgid: true}, nil }

// signalGroup signals the processes of a group, if any are left. It ignores the numbers that kill(2) takes to mean more than one group.
func signalGroup(group int, signal syscall.Signal) {
	if group > 1 {
		_ = syscall.Kill(-group, signal)
	}
}
