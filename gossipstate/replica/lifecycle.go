// This file holds how a replica stops: Close, and the error that its calls return afterwards.

package replica

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// closeTimeout limits how long Close waits, regardless of how peers behave.
	closeTimeout = 5 * time.Second
	// closeLeaveTimeout is the part of that time in which Close waits for peers to confirm its departure. Guess: a sync
	// takes a few round trips.
	closeLeaveTimeout = 2 * time.Second
)

// Close announces that this node is leaving, unless Leave has done so, and waits up to 2 s for peers to confirm that. It then stops
// Run, and returns within 5 s in all. It may be called more than once and from any goroutine.
//
// A replica whose Run has already ended cannot announce anything, and the other members report it as dead.
func (r *Replica) Close() error {
	r.stopOnce.Do(func() {
		if !r.started.Swap(true) { // Run was never called
			close(r.idle)
			close(r.stopped)
			return
		}
		go func() { // a disk that hangs can block the announcement
			r.leaveBeforeClose()
			close(r.stop)
		}()
	})
	select {
	case <-r.stopped:
		return nil
	case <-time.After(closeTimeout):
		return fmt.Errorf("replica of network %q did not stop within %s", r.cfg.Network, closeTimeout)
	}
}

func (r *Replica) leaveBeforeClose() {
	ctx, cancel := context.WithTimeout(context.Background(), closeLeaveTimeout)
	defer cancel()
	if r.follows || r.departed.Load() {
		return
	}
	if err := r.Leave(ctx); err != nil && !errors.Is(err, ErrStopped) {
		r.log.Warn("could not notify all neighbours that this node is leaving", "error", err)
	}
}

// Err returns nil until the replica has stopped, and then the error that its calls return. That is ErrStopped, or an error that wraps
// both ErrStopped and the cause: the error of Run, or the cause with which its context was canceled.
func (r *Replica) Err() error {
	select {
	case <-r.idle:
		return r.errStopped()
	default:
		return nil
	}
}

// Stuck returns an error if the event loop has been blocked for 30 s, for example by a disk that hangs. It does not block. It returns
// nil before Run has loaded the store, and after the loop has ended.
func (r *Replica) Stuck() error {
	due := r.tickDue.Load()
	if due == nil || time.Since(*due) < diskPatience {
		return nil
	}
	return fmt.Errorf("the event loop has been blocked for %s", time.Since(*due).Round(time.Second))
}

// errStopped returns the error of a call that finds the loop stopped.
func (r *Replica) errStopped() error {
	if cause := r.stopCause.Load(); cause != nil {
		return fmt.Errorf("%w: %w", ErrStopped, *cause)
	}
	return ErrStopped
}

// becomeIdle records why Run is ending, and then releases the calls that wait for the loop. failure is the result of Run.
func (r *Replica) becomeIdle(ctx context.Context, failure error) {
	if failure != nil {
		r.log.Error("the replica has stopped", "error", failure) // most programs call Run with "go"
		r.stopCause.Store(&failure)
	} else if cause := context.Cause(ctx); cause != ctx.Err() {
		r.stopCause.Store(&cause)
	}
	close(r.idle)
}
