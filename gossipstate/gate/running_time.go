// This file holds the timeouts after which a peer is refused. They do not run while this process does not.
//
// For example, a crowd of subscribers connects to a node that gets little CPU time. Their proofs are waiting in its sockets when an
// ordinary timer fires. The node would close their connections, and a stock application does not dial again.

package gate

import (
	"context"
	"time"
)

// runningStep is the most that one stall of the process takes from a timeout. Guess.
const runningStep = 100 * time.Millisecond

// withRunningTime is like context.WithTimeout, but counts limit in steps, of which a late one does not shorten the others. The
// cause of the timeout is context.DeadlineExceeded.
func withRunningTime(parent context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	var count func(left time.Duration)
	count = func(left time.Duration) {
		switch step := min(left, runningStep); {
		case ctx.Err() != nil:
		case left == 0:
			cancel(context.DeadlineExceeded)
		default:
			time.AfterFunc(step, func() { count(left - step) })
		}
	}
	count(limit)
	return ctx, func() { cancel(nil) }
}

// waitRunning is waitUntil for at most limit, as withRunningTime counts it.
func (g *Gate) waitRunning(ctx context.Context, limit time.Duration, done func() bool) {
	if done() {
		return
	}
	ctx, cancel := withRunningTime(ctx, limit)
	defer cancel()
	g.waitUntil(ctx, done)
}
