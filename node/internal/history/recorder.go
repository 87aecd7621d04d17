package history

// This file moves the changes of one topic from its queue to its journal.

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

const (
	// writePause lets the changes of a busy topic share a write. A crash loses the changes of at most this time. Guess.
	writePause = 20 * time.Millisecond
	// leastCutOff keeps the first sync of an ordinary start out of the gaps. Guess.
	leastCutOff = 3 * time.Second
)

type recorder struct {
	began  time.Time
	queue  *queue
	names  *names
	log    *slog.Logger
	opened chan struct{}             // closed once the journal can be used
	cutOff atomic.Pointer[time.Time] // since when the topic has not been current, or nil

	turn    chan struct{} // held while the fields below are used
	journal journal
	base    uint64 // the checksum of the state at began
	failing bool
}

func (r *recorder) run(ctx context.Context, topic *replica.Topic) error {
	write := func(ctx context.Context) error {
		if err := r.open(ctx, topic); err != nil {
			return err
		}
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-r.queue.wake:
			}
			if _, err := r.flush(ctx); err != nil {
				return err
			}
			wait.Sleep(ctx, writePause)
		}
	}
	return feature.RunAll(ctx, write, func(ctx context.Context) error { return r.followContact(ctx, topic) })
}

// open opens the journal, and records whether the state is still the one with which it ends. It does nothing the second time.
func (r *recorder) open(ctx context.Context, topic *replica.Topic) error {
	if feature.Closed(r.opened) {
		return nil
	}
	var sum uint64
	for e, err := range topic.Watch(ctx, "") {
		if err != nil {
			return err
		}
		if sum += stateSum(&e.New); e.Kind == replica.Synced {
			r.base = sum - r.queue.sumAt(e.Seq)
			break
		}
	}
	last, err := r.journal.open()
	if err != nil {
		r.log.Warn("the history is damaged, and now has a gap", "file", r.journal.dir, "error", err)
	}
	gap := Gap{To: r.began, Reason: Unrecorded}
	if last != nil {
		gap.From = timeOf(min(last.time, r.began.UnixMilli()))
		if last.sum == r.base {
			gap.Reason = Stopped
		}
	}
	r.write(&frame{time: r.began.UnixMilli(), gap: gap})
	close(r.opened)
	return nil
}

// flush writes the queued frames, and returns the end of the journal. The error is that of ctx.
func (r *recorder) flush(ctx context.Context) (end, error) {
	select {
	case <-r.opened:
	case <-ctx.Done():
		return end{}, ctx.Err()
	}
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		return end{}, ctx.Err()
	}
	frames, dropped := r.queue.take()
	if dropped != 0 {
		r.journal.skip(dropped)
	}
	for i, f := range frames {
		f.names = r.names.of(ctx, f.writers)
		r.write(f)
		frames[i] = nil
	}
	return r.journal.end, nil
}

func (r *recorder) write(f *frame) {
	f.sum += r.base
	err := r.journal.append(f)
	if err != nil && !r.failing {
		r.log.Warn("cannot store the history; it will have a gap", "error", err)
	}
	r.failing = err != nil
}

// followContact records the periods in which the topic is not current.
func (r *recorder) followContact(ctx context.Context, topic *replica.Topic) error {
	for c, err := range topic.WatchContact(ctx) {
		switch now := time.Now(); {
		case err != nil:
			return err
		case c.State == replica.ContactCurrent:
			r.endCutOff(now)
		default:
			r.cutOff.CompareAndSwap(nil, &now)
		}
	}
	return nil
}

func (r *recorder) endCutOff(now time.Time) {
	if since := r.cutOff.Swap(nil); since != nil && now.Sub(*since) >= leastCutOff {
		r.queue.addGap(now, Gap{From: *since, To: now, Reason: CutOff})
	}
}

// close writes what is left, and the time of the stop. The replica must have stopped.
func (r *recorder) close() {
	if !feature.Closed(r.opened) {
		return
	}
	now := time.Now()
	r.endCutOff(now)
	r.queue.addGap(now, Gap{})
	_, _ = r.flush(context.Background()) // it fails only with its context
}

// scan visits all gaps, and the changes under prefix, that follow a position. It includes every change that has taken effect.
func (r *recorder) scan(ctx context.Context, prefix string, after Position, visit func(Entry) bool) error {
	end, err := r.flush(ctx)
	if err != nil {
		return err
	}
	s := scan{dir: r.journal.dir, end: end, prefix: prefix, after: after, visit: visit}
	if err := s.run(ctx); err != nil {
		return err
	}
	if since := r.cutOff.Load(); since != nil && time.Since(*since) >= leastCutOff {
		s.emit(Entry{Position: Position{Frame: end.number + 1, Index: 1}, Gap: &Gap{From: *since, To: time.Now(), Reason: CutOff}})
	}
	return nil
}
