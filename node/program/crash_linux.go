// This file ends the descendants of a program when the caller dies.

package program

import (
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// tether makes the kernel kill a process group if this process dies before release is called.
//
// When one end of a pipe closes, Linux signals the owner of the other end. This process holds both ends, and the group owns both, so
// their order does not matter. The kernel refers to the group itself, and never signals a later one with the same number.
func tether(group int) (release func()) {
	var ends [2]int
	if unix.Pipe2(ends[:], unix.O_CLOEXEC) != nil {
		return func() {}
	}
	set := func(command, value int) {
		for _, fd := range ends {
			_, _ = unix.FcntlInt(uintptr(fd), command, value) // some emulators refuse, and the Ledger remains
		}
	}
	set(unix.F_SETSIG, int(unix.SIGKILL))
	set(unix.F_SETOWN, -group)
	set(unix.F_SETFL, unix.O_ASYNC)
	return func() {
		set(unix.F_SETFL, 0)
		unix.Close(ends[0])
		unix.Close(ends[1])
	}
}

func (id identity) String() string { return fmt.Sprintf("%d@%d", id.pid, id.started) }

// ownIdentity returns "" if /proc cannot be read.
func ownIdentity() string {
	self, err := readStat(os.Getpid())
	if err != nil {
		return ""
	}
	return self.identity.String()
}

// killAbandoned kills the processes that have marker in their environment, and their descendants. It does nothing while owner runs,
// as it does if its directory was copied.
func killAbandoned(marker, owner string) {
	var id identity
	if _, err := fmt.Sscanf(owner, "%d@%d", &id.pid, &id.started); err != nil {
		return
	}
	if p, err := readStat(id.pid); err == nil && p.identity == id && !p.zombie {
		return
	}
	t := tree{root: identity{pid: -1}, marker: []byte(marker + "\x00"), known: map[identity]bool{}}
	for began := time.Now(); t.killOthers() && time.Since(began) < killWait; {
		time.Sleep(maxPoll)
	}
}

// killOthers kills the processes of t except this one, which the run may have started. It reports whether there were any.
func (t *tree) killOthers() (found bool) {
	all, _ := t.descendants(false)
	for _, d := range all {
		if d.pid == os.Getpid() {
			continue
		}
		found = true
		handle, _ := os.FindProcess(d.pid) // never fails on Unix; it holds a pidfd, so the check below cannot go stale
		if p, err := readStat(d.pid); err == nil && t.known[p.identity] {
			_ = handle.Kill()
		}
		_ = handle.Release()
	}
	return found
}
