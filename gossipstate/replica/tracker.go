// This file holds Tracker, a watch whose reader fetches whole commits when it needs them.

package replica

import (
	"cmp"
	"context"
	"iter"

	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

// Tracker collects the changes under a prefix, for one goroutine that maintains an index of those keys.
type Tracker struct {
	topic    *Reader
	prefix   string
	feed     *feed[*Event]
	exceeded <-chan struct{} // see loop.exceeded
	started  bool
}

// Track returns a Tracker that collects changes until ctx ends. Errors: *UnknownTopicError, ErrMemoryFull in a follower, ErrStopped
// and that of ctx.
func (t *Reader) Track(ctx context.Context, prefix string) (*Tracker, error) {
	k := &Tracker{topic: t, prefix: prefix, feed: newFeed[*Event]()}
	f := k.feed
	if err := t.do(ctx, func(l *loop, tt *topicState) { tt.feeds[f], k.exceeded = prefix, l.exceeded }); err != nil {
		return nil, err
	}
	go func() {
		defer t.do(context.WithoutCancel(ctx), func(_ *loop, tt *topicState) { delete(tt.feeds, f) })
		select {
		case <-ctx.Done():
			return
		case <-k.exceeded:
		case <-t.handle.left:
		case <-t.r.idle:
		}
		wait.Signal(f.wake)
	}()
	return k, nil
}

// Changed returns a channel that receives a value after a change. It also receives one when the replica stops, leaves the
// topic or is a follower without room, after which Take returns the error.
func (k *Tracker) Changed() <-chan struct{} { return k.feed.wake }

// Take returns the events of all commits since the last call, and never part of a commit. The first call returns Lagged
// and a snapshot instead, as does a call after too many changes. Its errors are those of Track.
func (k *Tracker) Take(ctx context.Context) (events iter.Seq[Event], err error) {
	err = k.topic.read(ctx, func(_ *loop, tt *topicState) {
		queued, missed := k.feed.take()
		if k.started && missed == 0 {
			events = copiesOf(queued)
		} else {
			events, k.started = tt.lagged(k.prefix, uint64(len(queued))+missed), true
		}
	})
	if err = cmp.Or(err, k.topic.r.checkExceeded(k.exceeded)); err != nil {
		return nil, err
	}
	return k.topic.shown(events, k.prefix), nil
}
