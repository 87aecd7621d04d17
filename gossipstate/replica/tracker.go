// This file holds Tracker, a watch whose reader fetches whole commits when it needs them.

package replica

import (
	"context"
	"iter"

	"github.com/p2pnode/p2pnode/gossipstate/internal/wait"
)

// Tracker collects the changes under a prefix, for one goroutine that maintains an index of those keys.
type Tracker struct {
	topic   *Reader
	prefix  string
	feed    *feed[*Event]
	started bool
}

// Track returns a Tracker that collects changes until ctx ends. Errors: *UnknownTopicError, ErrStopped and that of ctx.
func (t *Topic) Track(ctx context.Context, prefix string) (*Tracker, error) {
	f := newFeed[*Event]()
	if err := t.do(ctx, func(_ *loop, tt *topicState) { tt.feeds[f] = prefix }); err != nil {
		return nil, err
	}
	go func() {
		select {
		case <-ctx.Done():
			t.do(context.WithoutCancel(ctx), func(_ *loop, tt *topicState) { delete(tt.feeds, f) })
			return
		case <-t.handle.left:
		case <-t.r.idle:
		}
		wait.Signal(f.wake)
	}()
	return &Tracker{topic: &t.Reader, prefix: prefix, feed: f}, nil
}

// Changed returns a channel that receives a value after a change. It also receives one when the replica stops or leaves the
// topic, after which Take returns the error.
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
	return events, err
}
