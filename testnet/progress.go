// This file lets the deadline of a starting testnet follow its progress.

package testnet

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"
)

// errDeadline is the cause when the testnet's deadline, not the caller's context, ended the wait.
var errDeadline = errors.New("the testnet's deadline passed")

// Progress describes a testnet that Up is starting.
type Progress struct {
	Nodes    int
	Ready    int // of them
	Agreeing int // the most so far that have seen all members, and had the same state
	Seen     int // the highest sum so far of the live members that each node sees
}

// tracker records the progress of Up. A nil tracker records nothing.
type tracker struct {
	mu       sync.Mutex
	current  Progress
	advanced func(Progress)
}

// withDeadline returns a context that ends after Options.Deadline. Without one, it ends when the tracker has recorded no progress for
// defaultDeadline, or for half as long as all progress has taken: on a machine that is that slow, each step is too.
func (o Options) withDeadline(ctx context.Context, nodes int) (context.Context, *tracker, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	began := time.Now()
	deadline := time.AfterFunc(cmp.Or(o.Deadline, defaultDeadline), func() { cancel(errDeadline) })
	t := &tracker{current: Progress{Nodes: nodes}, advanced: func(p Progress) {
		if o.Deadline == 0 {
			deadline.Reset(max(defaultDeadline, time.Since(began)/2))
		}
		if o.Progress != nil {
			o.Progress(p)
		}
	}}
	return ctx, t, func() {
		deadline.Stop()
		cancel(nil)
	}
}

func (t *tracker) change(f func(*Progress)) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	before := t.current
	if f(&t.current); t.current != before {
		t.advanced(t.current)
	}
}

func (t *tracker) nodeReady() { t.change(func(p *Progress) { p.Ready++ }) }

// surveyed records only new maxima, so that a testnet whose nodes come and go does not wait for ever.
func (t *tracker) surveyed(nodes []Node, odd int) {
	seen := 0
	for _, n := range nodes {
		seen += min(n.MembersAlive, len(nodes))
	}
	t.change(func(p *Progress) { p.Seen, p.Agreeing = max(p.Seen, seen), max(p.Agreeing, len(nodes)-odd) })
}
