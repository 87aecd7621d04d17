package worker

import "golang.org/x/sys/unix"

// yieldCore lets the other runnable threads on this core go first.
func yieldCore() { _, _ = unix.RawSyscallNoError(unix.SYS_SCHED_YIELD, 0, 0, 0) }
