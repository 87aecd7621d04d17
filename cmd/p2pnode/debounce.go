package main

// This file merges a burst of changes into one run of a watch's command.

import (
	"context"
	"strconv"
	"sync"
	"time"

	"github.com/spf13/cobra"
)

// Changes that never pause are handled after burstFactor times --debounce, but not before minBurst, so that a large batch is not
// split. Both are guesses.
const (
	burstFactor = 10
	minBurst    = 5 * time.Second
)

func debounceFlag(c *cobra.Command, quiet *duration) {
	c.Flags().Var(quiet, "debounce", "run CMD once for a burst of changes, when none has come for this long, such as 200ms")
}

// debounce calls run for the changes that watch reports, one call at a time, until either fails or watch returns. If quiet is not 0,
// it waits for a pause of that length and calls run once, with the last change and their number.
func debounce[T any](ctx context.Context, quiet time.Duration, watch func(context.Context, func(T) error) error, run func(last T, n int) error) error {
	if quiet == 0 {
		return watch(ctx, func(change T) error { return run(change, 1) })
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	b := burst[T]{quiet: quiet, due: time.NewTimer(quiet)}
	ended := make(chan error, 1)
	watching.Go(func() { ended <- watch(ctx, func(change T) error { b.add(change); return nil }) })
	for {
		select {
		case err := <-ended:
			return err
		case <-b.due.C:
		}
		if last, n := b.take(); n > 0 {
			if err := run(last, n); err != nil {
				return err
			}
		}
	}
}

// burst holds the changes since the last run began.
type burst[T any] struct {
	quiet time.Duration
	due   *time.Timer

	mu       sync.Mutex
	last     T
	n        int
	deadline time.Time
}

func (b *burst[T]) add(change T) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.n == 0 {
		b.deadline = time.Now().Add(max(burstFactor*b.quiet, minBurst))
	}
	b.last, b.n = change, b.n+1
	b.due.Reset(min(b.quiet, time.Until(b.deadline)))
}

func (b *burst[T]) take() (last T, n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n, b.n = b.n, 0
	return b.last, n
}

// changesVariable returns the environment variable that gives a command the number of changes that its run covers.
func changesVariable(n int) string { return "P2PNODE_CHANGES=" + strconv.Itoa(n) }
