// This file bounds the memory that large answers to readers hold together.

package readers

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	// bulkBytes is the bound. It counts values that the state holds too, unless they are replaced during a transfer. Guess.
	bulkBytes = 128 << 20
	// bulkWait is half of the time for which a reader waits for a frame.
	bulkWait = 5 * time.Second
)

// Bulk is the share of one stream in that memory. Call Release at its end.
type Bulk struct {
	budget *semaphore.Weighted
	held   int64
}

// NewBulk returns an empty share.
func (p *Pool) NewBulk() *Bulk { return &Bulk{budget: p.bulk} }

// Take raises the share to bytes if that is possible at once.
func (b *Bulk) Take(bytes int) bool {
	more := min(int64(bytes), bulkBytes) - b.held
	if more > 0 && !b.budget.TryAcquire(more) {
		return false
	}
	b.held += max(more, 0)
	return true
}

// Await waits a few seconds for a share of bytes, so that a later Take succeeds.
func (b *Bulk) Await(ctx context.Context, bytes int) {
	b.Release()
	ctx, cancel := context.WithTimeout(ctx, bulkWait)
	defer cancel()
	if share := min(int64(bytes), bulkBytes); b.budget.Acquire(ctx, share) == nil {
		b.held = share
	}
}

// Release gives the share back.
func (b *Bulk) Release() {
	b.budget.Release(b.held)
	b.held = 0
}
