// Package wait holds a sleep that a context ends, and a wake-up signal.
//
// Not a supported API: it may change in any release.
package wait

import (
	"context"
	"time"
)

// Sleep waits for d or for the end of ctx, and reports whether ctx is still live.
func Sleep(ctx context.Context, d time.Duration) bool {
	if d > 0 {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

// Signal leaves a token in c, which has a buffer of one, unless it holds one already.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
