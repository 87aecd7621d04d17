// Package callback calls the functions that an embedding program supplies, so that one which panics or ignores its
// context cannot stop the caller.
//
// Go cannot end a goroutine. A call that does not return is therefore abandoned: the caller goes on, and the call is
// counted until it returns. That count is bounded for each function.
//
// A logger or an output that stalls cannot stop the caller either: see Queue.
//
// The packages of this module share it. Applications do not need it.
//
// Not a supported API: it may change in any release.
package callback

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

const (
	// Grace is how long a call may continue after its context has ended. It exceeds program.StopGrace, so that a call
	// which runs a program has time to kill it.
	Grace = 5 * time.Second
	// MaxAbandoned is the number of abandoned calls at which a function is not called again. Calls that were in progress
	// at that time can add to it. Guess.
	MaxAbandoned = 32
)

// The errors of Call, besides *PanicError and those of the function.
var (
	ErrAbandoned = errors.New("the function ignored the end of its context, and was abandoned")
	ErrTooMany   = fmt.Errorf("the function was not called, because %d earlier calls have not returned", MaxAbandoned)

	errExited = errors.New("the function ended its goroutine without returning")
)

// Runner counts abandoned calls by the name of their function. It is safe for concurrent use.
type Runner struct {
	log    *slog.Logger
	panics rate.Sometimes // limits the log, since the input of a peer may cause a panic

	mu        sync.Mutex
	abandoned map[string]int
}

// NewRunner returns a Runner that logs panics and abandoned calls. log may be nil.
func NewRunner(log *slog.Logger) *Runner {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	return &Runner{log: log, panics: rate.Sometimes{First: 10, Interval: time.Minute}, abandoned: map[string]int{}}
}

// Abandoned returns the number of abandoned calls that are still running, for each function that has any.
func (r *Runner) Abandoned() map[string]int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.abandoned)
}

// Refuses reports whether Call would return ErrTooMany for the named function.
func (r *Runner) Refuses(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.abandoned[name] >= MaxAbandoned
}

// Call runs f in a goroutine and returns its result. It returns ErrAbandoned if f is still running Grace after ctx has
// ended, so f must not write to the caller's variables.
func Call[T any](ctx context.Context, r *Runner, name string, f func() (T, error)) (T, error) {
	var result, zero T
	returned, err := r.call(ctx, name, func() (err error) {
		result, err = f()
		return err
	})
	if !returned {
		return zero, err
	}
	return result, err
}

// state is the progress of one call. Runner.mu guards it.
type state struct{ ended, abandoned bool }

func (r *Runner) call(ctx context.Context, name string, f func() error) (returned bool, err error) {
	if r.Refuses(name) {
		return false, ErrTooMany
	}
	var s state
	done := make(chan error, 1)
	go func() {
		err := errExited
		defer func() {
			if value := recover(); value != nil {
				err = r.panicked(name, value)
			}
			r.end(name, &s)
			done <- err
		}()
		err = f()
	}()
	select {
	case err := <-done:
		return true, err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return true, err
	case <-time.After(Grace):
	}
	if !r.abandon(name, &s) {
		return true, <-done
	}
	r.log.Warn("a Go function has not returned in time, and its goroutine is abandoned", "function", name)
	return false, ErrAbandoned
}

// abandon counts a call as abandoned. It returns false if the call has just ended.
func (r *Runner) abandon(name string, s *state) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.ended {
		return false
	}
	s.abandoned = true
	r.abandoned[name]++
	return true
}

// end records that the goroutine of a call is ending.
func (r *Runner) end(name string, s *state) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s.ended = true
	if !s.abandoned {
		return
	}
	if r.abandoned[name]--; r.abandoned[name] == 0 {
		delete(r.abandoned, name)
	}
}

// panicked must be called by the deferred function that has recovered value.
func (r *Runner) panicked(name string, value any) error {
	e := newPanicError(value)
	r.panics.Do(func() { r.log.Error("a Go function panicked", "function", name, "cause", value, "stack", e.Stack) })
	return e
}
