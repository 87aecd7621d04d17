// This file holds tasks, which ties goroutines and stream handlers to the lifetime of Run.

package replica

import (
	"context"
	"sync"

	"github.com/libp2p/go-libp2p/core/network"
)

// tasks tracks the goroutines of one Run, all of which end before Run returns.
type tasks struct {
	ctx    context.Context // stored because stream handlers start tasks and receive no context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu    sync.Mutex
	ended bool
}

func newTasks(ctx context.Context) *tasks {
	ctx, cancel := context.WithCancel(ctx)
	return &tasks{ctx: ctx, cancel: cancel}
}

// spawn runs f in a new goroutine. If Run is ending, it returns false instead.
func (t *tasks) spawn(f func(ctx context.Context)) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ended {
		return false
	}
	t.wg.Go(func() { f(t.ctx) })
	return true
}

// handler returns a stream handler that runs f as a task. When Run ends, the stream is reset, which unblocks f.
func (t *tasks) handler(f func(context.Context, network.Stream)) network.StreamHandler {
	return func(s network.Stream) {
		done := make(chan struct{})
		if !t.spawn(func(ctx context.Context) {
			defer close(done)
			defer resetWith(ctx, s)()
			f(ctx, s)
		}) {
			s.Reset()
			return
		}
		<-done
	}
}

// end prevents new tasks, cancels the running ones and waits for them to return.
func (t *tasks) end() {
	t.mu.Lock()
	t.ended = true
	t.mu.Unlock()
	t.cancel()
	t.wg.Wait()
}

// resetWith resets s when ctx ends, unless the returned function is called first.
func resetWith(ctx context.Context, s network.Stream) (stop func()) {
	unhook := context.AfterFunc(ctx, func() { s.Reset() })
	return func() { unhook() }
}
