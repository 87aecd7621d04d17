// Package progress provides timeouts that expire only while a transfer makes no progress.
package progress

import (
	"context"
	"time"
)

type key struct{}

// WithTimeout returns a context that ends when Note has not been called for idle, on it or on a context derived from it.
// Its cause is then context.DeadlineExceeded. Sessions call Note while they transfer updates.
func WithTimeout(parent context.Context, idle time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	timer := time.AfterFunc(idle, func() { cancel(context.DeadlineExceeded) })
	return OnNote(ctx, func() { timer.Reset(idle) }), func() {
		timer.Stop()
		cancel(nil)
	}
}

// OnNote returns a context for which Note also calls f.
func OnNote(parent context.Context, f func()) context.Context {
	return context.WithValue(parent, key{}, func() {
		f()
		Note(parent)
	})
}

// Note reports that the work under ctx has made progress.
func Note(ctx context.Context) {
	if note, ok := ctx.Value(key{}).(func()); ok {
		note()
	}
}
