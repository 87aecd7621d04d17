package main

// This file times the detection of a member whose process is stopped.

import (
	"context"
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

// timeDetection silences v and returns when all members have declared it dead, or after detectWait.
func timeDetection(ctx context.Context, v *process, members []member) (time.Duration, error) {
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
