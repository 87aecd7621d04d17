package testnet

import (
	"os/exec"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// timerSlack is how late the kernel may wake a node's threads.
const timerSlack = 2 * time.Millisecond

// startWithSlack starts cmd with timerSlack, which a process inherits from the thread that starts it.
func startWithSlack(cmd *exec.Cmd) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	setSlack := func(ns uintptr) { _ = unix.Prctl(unix.PR_SET_TIMERSLACK, ns, 0, 0, 0) } // the node works without it
	setSlack(uintptr(timerSlack.Nanoseconds()))
	defer setSlack(0) // the thread's default
	return cmd.Start()
}
