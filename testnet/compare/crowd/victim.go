package main

// This file holds a member in a process of its own, which can be silenced by stopping that process.

import (
	"context"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"
)

const victimName = "victim"

// detector is a member that reports failures.
type detector interface {
	// dead reports whether the node has declared the named member dead.
	dead(ctx context.Context, name string) bool
	// late reports whether the node still delays its verdicts because it was short of CPU time.
	late(ctx context.Context) bool
}

type victim struct{ process *os.Process }

// startVictim runs this program again, as one more member. It ends with this process.
func startVictim(o options, seed string) (*victim, error) {
	cmd := exec.Command("/proc/self/exe", "-kind", o.kind, "-dir", o.dir, "-join", seed,
		"-open="+strconv.FormatBool(o.open), "-quic="+strconv.FormatBool(o.quic))
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	err := cmd.Start()
	return &victim{cmd.Process}, err
}

func (v *victim) freeze() error { return v.process.Signal(syscall.SIGSTOP) }

// timeDetection silences v and returns when all members have declared it dead, or after detectWait.
func (v *victim) timeDetection(ctx context.Context, members []member) (time.Duration, error) {
	began := time.Now()
	if err := v.freeze(); err != nil {
		return 0, err
	}
	for _, m := range members {
		for !m.(detector).dead(ctx, victimName) && time.Since(began) < detectWait {
			time.Sleep(poll)
		}
	}
	return time.Since(began), nil
}
