// This file holds the queue of one lock.

package fsm

import (
	"slices"
	"time"
)

// lock is a queue of claims. Those that hold it come first.
type lock struct{ queue []claim }

type claim struct {
	session uint64
	index   uint64 // of the entry that made it
	value   []byte
	limit   int    // of the holders, while this claim is one of them
	token   uint64 // 0 while it waits
	since   time.Time
}

func (l *lock) position(session uint64) int {
	return slices.IndexFunc(l.queue, func(c claim) bool { return c.session == session })
}

// holders returns the claims that hold the lock, which may be nil.
func (l *lock) holders() []claim {
	if l == nil {
		return nil
	}
	if i := slices.IndexFunc(l.queue, func(c claim) bool { return c.token == 0 }); i >= 0 {
		return l.queue[:i]
	}
	return l.queue
}

// holder returns the position of the claim that holds the lock with token, or -1.
func (l *lock) holder(token uint64) int {
	return slices.IndexFunc(l.holders(), func(c claim) bool { return c.token == token })
}

// admits reports whether one more holder would exceed neither the given limit nor that of a present holder.
func (l *lock) admits(limit int) bool {
	holders := l.holders()
	for _, c := range holders {
		limit = min(limit, c.limit)
	}
	return len(holders) < limit
}

// next returns the first waiter if it may hold the lock now, and otherwise nil.
func (l *lock) next() *claim {
	if n := len(l.holders()); l != nil && n < len(l.queue) && l.admits(l.queue[n].limit) {
		return &l.queue[n]
	}
	return nil
}

// weight returns how much the lock counts towards MaxLocks: the most holders that its claims allow.
func (l *lock) weight() (limit int) {
	for _, c := range l.queue {
		limit = max(limit, c.limit)
	}
	return min(limit, len(l.queue))
}
