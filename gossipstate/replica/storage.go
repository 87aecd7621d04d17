// This file runs the writes to the store that the holder asks for.

package replica

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/disk"
)

// Storage describes the state of this node's store.
type Storage struct {
	// Fault is why the last change of this node's own state could not be stored. It wraps the error of the file system, such as
	// syscall.ENOSPC, which also stands for an exhausted disk quota. It is nil after a successful write, and without a Store. The
	// node tests the disk again every few seconds.
	Fault error
}

// Storage returns the state of this node's store.
func (r *Replica) Storage(ctx context.Context) (s Storage, err error) {
	err = r.do(ctx, func(t *loop) { s.Fault = t.view.Disk.Fault() })
	return s, err
}

// diskPatience is how long a node keeps sending beats while it waits for one write. A node whose disk hangs can do nothing else, so
// after that its peers should declare it dead. Guess: a busy disk stalls for seconds.
const diskPatience = 30 * time.Second

// awaitDisk runs write in another goroutine and returns its error. Meanwhile the loop sends this node's beats, so that peers do not
// take a slow disk for a failure. It also serves reads, and passes on pushes. It runs no other command, so the caller finds all copies
// as it left them.
func (t *loop) awaitDisk(write func() error) error {
	if !t.view.Me.Beating() {
		return write()
	}
	done := make(chan error, 1)
	go func() { done <- write() }()
	t.storing = time.Now()
	defer func() { t.storing = time.Time{} }()
	tick := time.NewTicker(tickEvery)
	defer tick.Stop()
	for time.Since(t.storing) < diskPatience {
		t.flushPushes(time.Now())
		var frames, ownMessages chan func(*loop)
		if t.view.CanPostpone() {
			frames = t.r.pushFrames
		}
		if t.writing { // other commits, such as those of a recovery, may follow a state that must not be published
			ownMessages = t.r.ownMessages
		}
		select {
		case err := <-done:
			return err
		case f := <-frames:
			f(t)
		case f := <-ownMessages:
			f(t)
		case <-t.pushTimer.C:
			t.pushAt = time.Time{}
		case f := <-t.r.reads:
			f(t)
		case f := <-t.r.beatFrames:
			f(t)
		case <-tick.C:
			wakeSenders(t.holder.Engine.DueBeats(time.Now()))
		}
	}
	return <-done
}

// flushStore blocks until all copies that the replica holds now are in its store, if it has one.
func (r *Replica) flushStore(ctx context.Context) error {
	if r.cfg.Store == nil {
		return nil
	}
	written := make(chan error, 1)
	if err := r.do(ctx, func(t *loop) {
		if t.view.Me.Published { // before that, peers give its own copies back
			if err := t.holder.Disk.StoreChangedOwn(time.Now()); err != nil {
				written <- err
				return
			}
		}
		t.holder.Disk.Await(func(err error) { written <- err })
		t.holder.Disk.Flush(time.Now())
	}); err != nil {
		return err
	}
	select {
	case err := <-written:
		if err != nil {
			return fmt.Errorf("%w: %w", ErrNotStored, err)
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-r.idle:
		return r.errStopped()
	}
}

// logCheckEvery is how soon an idle node notices that its redo log is gone. Guess.
const logCheckEvery = 3 * time.Second

// repairLog replaces a lost redo log. If that fails, so does the next write, which reports it.
func (r *Replica) repairLog() {
	if repaired, _ := r.cfg.Store.RepairLog(); repaired {
		r.log.Warn("another program deleted or changed the store's redo log; its contents were stored again: " +
			"exclude the data directory from clean-up jobs")
	}
}

// queuedBatch is committed once, by the first goroutine that calls commit. Any other waits for the result.
type queuedBatch struct {
	disk.Batch
	claimed atomic.Bool
	done    chan struct{}
	err     error // valid once done is closed
}

func (b *queuedBatch) commit(st disk.Store) error {
	if b.claimed.CompareAndSwap(false, true) {
		b.err = b.Commit(st)
		close(b.done)
	}
	<-b.done
	return b.err
}

func (t *loop) queueBatch(b disk.Batch) {
	t.batch = &queuedBatch{Batch: b, done: make(chan struct{})}
	t.batches <- t.batch
}

// writeBatches is the goroutine that stores the copies of other owners until Run ends.
func (r *Replica) writeBatches(ctx context.Context, d *disk.Disk, batches <-chan *queuedBatch) {
	failing := false // only the first failure of a series is logged
	check := time.NewTicker(logCheckEvery)
	defer check.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-check.C:
			r.repairLog()
		case batch := <-batches:
			err := batch.commit(r.store)
			if err != nil && !failing {
				r.log.Warn("cannot store the state of other nodes; retrying", "error", err)
			}
			failing = err != nil
			if r.do(ctx, func(t *loop) {
				t.batch = nil
				if d.Written(batch.Batch, err); d.Awaited() {
					d.Flush(time.Now())
				}
			}) != nil {
				<-r.idle // the loop has ended, so d is free to use; closeStore retries what failed
				d.Written(batch.Batch, err)
			}
		}
	}
}

// closeStore stores what is left. All other goroutines of the replica must have ended.
func (t *loop) closeStore() {
	select {
	case batch := <-t.batches: // the writing goroutine never took it
		t.holder.Disk.Written(batch.Batch, batch.commit(t.r.store))
	default:
	}
	t.holder.Close(time.Now())
}
