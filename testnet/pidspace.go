package testnet

// This file decides whether a pid from a file means the same process here.

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
)

// pidSpace identifies the processes that share this one's pids: those of one PID namespace during one boot. If the system does not
// tell, the host name stands for both, which differs between containers too.
var pidSpace = sync.OnceValue(func() string {
	if id := systemPIDSpace(); id != "" {
		return id
	}
	host, _ := os.Hostname() // an empty name matches no pid file
	return host
})

// hasOpen reports whether /proc shows that the process pid has file open. It is always false without /proc.
func hasOpen(pid int, file string) bool {
	if self, _ := os.Readlink("/proc/self"); self != strconv.Itoa(os.Getpid()) {
		return false // /proc is missing, or is that of another PID namespace
	}
	open, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is valid
	return slices.ContainsFunc(open, func(fd string) bool { return samePath(fd, file) })
}

// samePath reports whether two paths lead to the same file or directory.
func samePath(a, b string) bool {
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(first, second)
}
