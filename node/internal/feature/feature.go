// Package feature is the interface between package node and the parts that it runs. Error codes are written as text
// here, and a test of package node checks that each has an explanation.
package feature

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// Feature is one part of a node. Every function is optional, and must be safe for concurrent use.
type Feature struct {
	Run     func(context.Context) error          // works until the context ends; an error stops the node
	Leave   func(context.Context)                // prepares a graceful leave, while all features still run
	Report  func(context.Context, *Report) error // adds problems and health checks; an error means that the replica does not respond
	Ready   func(context.Context, *Report) error // adds readiness checks, and must be cheap
	Metrics func(context.Context, *Metrics)
}

// RunAll runs the functions that are not nil concurrently. The first error cancels the others.
func RunAll(ctx context.Context, all ...func(context.Context) error) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, run := range all {
		if run != nil {
			g.Go(func() error { return run(ctx) })
		}
	}
	return g.Wait()
}

// Closed reports whether c, on which nothing is sent, is closed.
func Closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// IgnoreShutdown returns err, or nil if err only means that the node is stopping.
func IgnoreShutdown(err error) error {
	if errors.Is(err, context.Canceled) || errors.Is(err, replica.ErrStopped) {
		return nil
	}
	return err
}

// WaitUntil polls is until it returns true, the timeout most expires, or ctx is done.
func WaitUntil(ctx context.Context, most time.Duration, is func() bool) {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for !is() {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// Error is a failure that an operator can act on. Package node converts it before a caller sees it.
type Error struct {
	Code, Detail, Hint string
	Lines              []string
	Err                error
}

// NewError returns an Error.
func NewError(code string, cause error, detail, hint string) *Error {
	return &Error{Code: code, Detail: detail, Hint: hint, Err: cause}
}

func (e *Error) Error() string { return e.Detail }
func (e *Error) Unwrap() error { return e.Err }
