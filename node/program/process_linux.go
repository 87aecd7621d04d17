// This file finds the descendants of a program in /proc.

package program

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// tree identifies the processes of one run. It searches only when they must be signalled.
type tree struct {
	root      identity
	marker    []byte // an entry of their environment
	subreaper bool
	// known holds true for descendants that were found before, and may have lost their parent since. It holds false for the
	// children that a subreaper had before the run, as after "helper & exec p2pnode".
	known map[identity]bool
	// otherGroups are the process groups from before the run. A subreaper also inherits the orphans of such a helper.
	otherGroups map[int]bool
}

// identity distinguishes processes that have had the same ID.
type identity struct {
	pid     int
	started uint64 // in ticks since boot
}

func (t *tree) start(cmd *exec.Cmd, s *Spec, marker string) error {
	*t = tree{marker: []byte(marker + "\x00"), subreaper: s.Subreaper, known: map[identity]bool{}, otherGroups: map[int]bool{}}
	// A session also holds descendants that make their own groups. A subreaper finds those anyway, and keeps the terminal.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: !s.Foreground && !s.Subreaper, Setpgid: !s.Foreground && s.Subreaper}
	if !s.Outlive {
		cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL // so that the program cannot overlap with its repetition after a crash
	}
	// Some emulators refuse subreapers. The other ways to find descendants remain.
	if t.subreaper = s.Subreaper && unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == nil; t.subreaper && hasChildren() {
		earlier, _ := listProcesses()
		for _, p := range earlier {
			t.known[p.identity], t.otherGroups[p.group] = false, true
		}
	}
	var blocked unix.Sigset_t
	if unix.PthreadSigmask(unix.SIG_SETMASK, &unix.Sigset_t{}, &blocked) == nil { // the child inherits this thread's mask
		defer unix.PthreadSigmask(unix.SIG_SETMASK, &blocked, nil)
	}
	if err := startWithDefaultSignals(cmd); err != nil {
		return err
	}
	root, _ := readStat(cmd.Process.Pid) // without the start time, a search reads more processes
	t.root = identity{cmd.Process.Pid, root.started}
	t.known[t.root] = true
	return nil
}

// wait waits for the program. A subreaper also collects the orphans that end, until it has no children.
func (t *tree) wait(p *os.Process) (syscall.WaitStatus, error) {
	if !t.subreaper {
		return waitFor(p)
	}
	status, err := reapUntil(p.Pid)
	go reapUntil(0)
	return status, err
}

// rootEnded reports whether the program has ended, even if wait has not returned yet.
func (t *tree) rootEnded() bool {
	var info unix.Siginfo
	err := unix.Waitid(unix.P_PID, t.root.pid, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil)
	return err == unix.ECHILD || err == nil && info.Signo != 0
}

func reapUntil(pid int) (status syscall.WaitStatus, err error) {
	for {
		if ended, err := syscall.Wait4(-1, &status, 0, nil); ended == pid || err != nil && err != syscall.EINTR {
			return status, err
		}
	}
}

func hasChildren() bool {
	return unix.Waitid(unix.P_ALL, 0, &unix.Siginfo{}, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil) != unix.ECHILD
}

// descendants returns the running processes of the run, and reports whether /proc could be read.
func (t *tree) descendants(withoutDaemons bool) (all []descendant, complete bool) {
	if t.subreaper && !hasChildren() {
		return nil, true
	}
	if all, complete = t.search(withoutDaemons); len(all) == 0 {
		return t.search(withoutDaemons) // a process may have forked and exited during the first search
	}
	return all, complete
}

func (t *tree) search(withoutDaemons bool) (all []descendant, complete bool) {
	processes, complete := listProcesses()
	session, _ := unix.Getsid(0)
	var found []procStat
	children := map[int][]procStat{} // of the others
	for _, p := range processes {
		if t.includes(p) {
			found = append(found, p)
		} else {
			children[p.parent] = append(children[p.parent], p)
		}
	}
	for i := 0; i < len(found); i++ {
		p := found[i]
		found = append(found, children[p.pid]...)
		if t.known[p.identity] = true; !p.zombie && (!withoutDaemons || p.session == session) {
			all = append(all, descendant{p.pid, p.group})
		}
	}
	return all, complete
}

// includes reports whether p belongs to the run, regardless of whether its parent does.
func (t *tree) includes(p procStat) bool {
	if included, ok := t.known[p.identity]; ok || p.started < t.root.started {
		return included
	}
	inherited := t.subreaper && p.parent == os.Getpid() && !t.otherGroups[p.group]
	if p.group == t.root.pid || p.session == t.root.pid || inherited {
		return true
	}
	environ, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", p.pid))
	return bytes.Contains(environ, t.marker)
}

// procStat is a part of /proc/PID/stat.
type procStat struct {
	identity
	parent, group, session int
	zombie                 bool
}

func listProcesses() (all []procStat, complete bool) {
	if self, _ := os.Readlink("/proc/self"); self != strconv.Itoa(os.Getpid()) {
		return nil, false // /proc is missing, or shows the IDs of another namespace
	}
	entries, err := os.ReadDir("/proc")
	complete = err == nil
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		if p, err := readStat(pid); err == nil {
			all = append(all, p)
		} else if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
			complete = false
		}
	}
	return all, complete
}

func readStat(pid int) (p procStat, err error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return p, err
	}
	const state, parent, group, session, threads, started = 0, 1, 2, 3, 17, 19 // counted after the name, which may contain anything
	f := strings.Fields(string(data[bytes.LastIndexByte(data, ')')+1:]))
	if len(f) <= started {
		return p, syscall.ESRCH
	}
	p.pid, p.zombie = pid, f[state] == "Z" && f[threads] == "1"
	_, err = fmt.Sscan(f[parent]+" "+f[group]+" "+f[session]+" "+f[started], &p.parent, &p.group, &p.session, &p.started)
	return p, err
}

// ignoredMask returns a bit for each ignored signal. Package signal does not know of ignored job-control signals that were inherited.
func ignoredMask() (mask uint64) {
	status, _ := os.ReadFile("/proc/self/status")
	_, value, _ := strings.Cut(string(status), "\nSigIgn:")
	_, _ = fmt.Sscanf(value, "%x", &mask)
	return mask
}
