package e2e

import (
	"context"
	"testing"
	"time"
)

// privateSampleInterval is shorter than a garbage collection of an attacked node, which must end before the heap can shrink.
const privateSampleInterval = 10 * time.Millisecond

// privatePeak samples the private memory of a process. The kernel's own peak, VmHWM, cannot be used: it includes pages of mapped
// files, and a node briefly maps much of its store.
type privatePeak struct {
	cancel context.CancelFunc
	done   chan struct{}

	// These are valid once done is closed.
	growth int // KiB above the first sample
	err    error
}

// watchPrivatePeak samples a process until stop is called or the test ends.
func watchPrivatePeak(t testing.TB, pid int) *privatePeak {
	t.Helper()
	before := statusKiB(t, pid, "RssAnon:")
	ctx, cancel := context.WithCancel(t.Context())
	p := &privatePeak{cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(p.done)
		ticker := time.NewTicker(privateSampleInterval)
		defer ticker.Stop()
		for ctx.Err() == nil {
			<-ticker.C
			size, err := readStatusKiB(pid, "RssAnon:")
			if err != nil {
				p.err = err
				return
			}
			p.growth = max(p.growth, size-before)
		}
	}()
	t.Cleanup(func() { <-p.done })
	return p
}

// stop ends the sampling, and returns the largest growth in KiB.
func (p *privatePeak) stop() (int, error) {
	p.cancel()
	<-p.done
	return p.growth, p.err
}
