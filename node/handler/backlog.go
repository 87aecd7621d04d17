// This file holds the changes that wait for a state handler.

package handler

import (
	"container/list"
	"context"
	"sync"

	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

// change is the latest value of a key.
type change struct {
	subject
	runRecord
	payload []byte // shared with the state
}

// covers reports whether the run that m describes makes one for next needless. Writing a value again repeats only a run that failed.
func (m runRecord) covers(next runRecord) bool {
	return m.Value == next.Value && m.Unfinished == 0 && !(m.Failed && next.Clock > m.Clock)
}

// backlog is a FIFO queue with one reader. It has at most one change per key, and only for keys that are in the state or in the
// journal, so it needs no limit.
type backlog struct {
	journal *journal
	wake    chan struct{} // has capacity 1

	mu      sync.Mutex
	order   list.List // of *change
	waiting map[subject]*list.Element
	current *change // the result of next, until it is finished
	// held has the keys that a snapshot showed in an older version than the journal, or not at all. The node's copy may be what is
	// outdated: after a crash, the loss of its store, or a return to the topic. It is nil after release.
	held map[subject]*change
}

func newBacklog(j *journal) *backlog {
	return &backlog{journal: j, wake: make(chan struct{}, 1), waiting: map[subject]*list.Element{}, held: map[subject]*change{}}
}

// add replaces the waiting change of c's key. older means that the journal has a later version.
func (b *backlog) add(c *change, inSnapshot, older bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.remove(c.subject)
	if older && b.held != nil && (inSnapshot || b.held[c.subject] != nil) {
		b.held[c.subject] = c
		return
	}
	delete(b.held, c.subject)
	b.push(c)
}

func (b *backlog) push(c *change) {
	running := b.current != nil && b.current.subject == c.subject // its record is about to change
	if !running && b.journal.get(c.subject).covers(c.runRecord) {
		return
	}
	b.waiting[c.subject] = b.order.PushBack(c)
	wait.Signal(b.wake)
}

func (b *backlog) remove(s subject) {
	if e := b.waiting[s]; e != nil {
		b.order.Remove(e)
		delete(b.waiting, s)
	}
}

// release queues the held changes, and holds no more.
func (b *backlog) release() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range b.held {
		b.push(c)
	}
	b.held = nil
}

// next waits for the oldest change, which stays queued until finish. It returns nil if ctx ends first.
func (b *backlog) next(ctx context.Context) *change {
	for ctx.Err() == nil {
		var c *change
		b.mu.Lock()
		if e := b.order.Front(); e != nil {
			c = e.Value.(*change)
		}
		b.current = c
		b.mu.Unlock()
		if c != nil {
			return c
		}
		select {
		case <-b.wake:
		case <-ctx.Done():
		}
	}
	return nil
}

// finish removes c, unless a newer change has replaced it.
func (b *backlog) finish(c *change) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.current = nil; b.queued(c) {
		b.remove(c.subject)
	}
}

func (b *backlog) queued(c *change) bool {
	e := b.waiting[c.subject]
	return e != nil && e.Value == c
}

// known returns the keys that the program has run for or will run for.
func (b *backlog) known() map[subject]runRecord {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := b.journal.all()
	for s, e := range b.waiting {
		all[s] = e.Value.(*change).runRecord
	}
	return all
}

// len counts the changes behind the current one.
func (b *backlog) len() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	n := len(b.waiting) + len(b.held)
	if b.current != nil && b.queued(b.current) {
		n--
	}
	return n
}
