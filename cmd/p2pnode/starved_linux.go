// This file keeps Go's runtime from adding to the load of a machine that is short of CPU time. While a process waits for a core,
// the runtime's monitor thread wakes every 70 us. Among 128 nodes on one core, that took a sixth of all CPU time.

package main

import (
	"context"
	"fmt"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

// All are guesses.
const (
	// starvedSlack is how late the kernel may wake the threads of a starved process.
	starvedSlack = 5 * time.Millisecond
	// A process is starved if it has waited for a core starvedFrom times as long as it has run.
	starvedFrom = 8
	// The first check covers the start. Later ones are rare, because each wakes an idle node.
	checkStarvedEvery = 10 * time.Second
)

// relaxTimersWhileStarved sets the timer slack of all threads according to the load of the machine, until ctx ends.
func relaxTimersWhileStarved(ctx context.Context) {
	usual, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil || time.Duration(usual) >= starvedSlack {
		return
	}
	slack := map[bool]time.Duration{false: time.Duration(usual), true: starvedSlack}
	var before schedulerTimes
	for wasStarved := false; ; {
		now, err := readSchedulerTimes()
		if err != nil { // the kernel keeps no such statistics
			return
		}
		if isStarved := now.isStarvedSince(before); isStarved != wasStarved {
			setTimerSlack(slack[isStarved])
			wasStarved = isStarved
		}
		if before = now; !wait.Sleep(ctx, checkStarvedEvery) {
			return
		}
	}
}

// schedulerTimes holds for how long the threads of this process have run, and have waited for a core.
type schedulerTimes struct{ ran, waited time.Duration }

func (t schedulerTimes) isStarvedSince(before schedulerTimes) bool {
	return t.waited-before.waited > starvedFrom*(t.ran-before.ran)
}

func readSchedulerTimes() (sum schedulerTimes, err error) {
	threads, err := os.ReadDir("/proc/self/task")
	for _, thread := range threads {
		var t schedulerTimes
		text, _ := os.ReadFile("/proc/self/task/" + thread.Name() + "/schedstat")
		if _, err := fmt.Sscan(string(text), &t.ran, &t.waited); err != nil {
			return sum, err
		}
		sum.ran, sum.waited = sum.ran+t.ran, sum.waited+t.waited
	}
	return sum, err
}

// setTimerSlack does nothing in a program that uses cgo, which only costs CPU time.
func setTimerSlack(slack time.Duration) {
	_, _, _ = syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(slack), 0)
}
