// This file holds the syncs with one holder that follow the join of a topic and precede its leave.

package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"

	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/topiclist"
	"github.com/p2pnode/p2pnode/gossipstate/internal/progress"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/session"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// holderTimeout bounds the search for one holder that completes a sync. It is half the default timeout of a command.
	holderTimeout = 5 * time.Second
	// holderDelay is the time before the next holder is tried too, and before a failed attempt is repeated. Guess.
	holderDelay = 500 * time.Millisecond
)

var (
	errNoHolder     = errors.New("no other live member holds the topic")
	errHolderBehind = errors.New("the sync is incomplete")
)

// LastHolderError is returned when LeaveTopic did nothing because no other holder has confirmed that it has the topic's state.
type LastHolderError struct {
	Topic string
	Cause error // why the other live holders did not confirm; nil if there are none
}

func (e *LastHolderError) Error() string {
	if e.Cause == nil {
		return fmt.Sprintf("this node is the last live holder of topic %q", e.Topic)
	}
	return fmt.Sprintf("no other holder of topic %q has confirmed that it has the state: %v", e.Topic, e.Cause)
}

// handoverProtocol returns the protocol ID of a sync stream on which the responder reports digests only once they are on its disk.
func (r *Replica) handoverProtocol() protocol.ID {
	return protocol.ID("/p2pnode/" + r.cfg.Network + "/handover/1.0.0")
}

// syncWithHolder completes a sync of topic with one of its holders.
func (r *Replica) syncWithHolder(ctx context.Context, topic string) error {
	return r.withAnyHolder(ctx, topic, func(ctx context.Context, p peer.ID) error { return r.syncTopic(ctx, p, topic) })
}

// syncTopic completes a sync of members and topic with p.
func (r *Replica) syncTopic(ctx context.Context, p peer.ID, topic string) error {
	_, err := r.openSession(ctx, syncRequest{peer: p, topics: []string{wire.Members, topic}}, func(ctx context.Context, s *session.Session) error {
		return syncHeld(ctx, s, topic)
	})
	return err
}

// handOver makes sure that another holder of topic has the given copies or newer ones. stored reports whether it has them on disk.
func (r *Replica) handOver(ctx context.Context, topic string, copies []wire.Item) (stored bool, err error) {
	confirm := func(ctx context.Context, s *session.Session) error {
		if err := syncHeld(ctx, s, topic); err != nil {
			return err
		}
		theirs, err := s.Digests(digestQuery{topic: topic}.frame())
		if err == nil && countNewer(copies, theirs) > 0 {
			return errHolderBehind
		}
		return err
	}
	var onDisk atomic.Bool
	err = r.withAnyHolder(ctx, topic, func(ctx context.Context, p peer.ID) error {
		topics := []string{wire.Members, topic}
		s, err := r.openSession(ctx, syncRequest{peer: p, protocol: r.handoverProtocol(), topics: topics}, confirm)
		if err == nil {
			onDisk.Store(true)
		} else if s == nil { // p has no store
			_, err = r.openSession(ctx, syncRequest{peer: p, topics: topics}, confirm)
		}
		if errors.Is(err, network.ErrReset) {
			return fmt.Errorf("%s ended the sync; it may be leaving the topic too, or unable to store it", p)
		}
		return err
	})
	switch {
	case err == nil || ctx.Err() != nil || errors.Is(err, ErrStopped):
		return onDisk.Load(), cmp.Or(ctx.Err(), err)
	case errors.Is(err, errNoHolder):
		return false, &LastHolderError{Topic: topic}
	}
	return false, &LastHolderError{Topic: topic, Cause: err}
}

// syncHeld is syncAll, but fails unless the peer holds topic and the session transfers everything.
func syncHeld(ctx context.Context, s *session.Session, topic string) error {
	if _, _, both := s.Owners(topic); !both {
		return errNoHolder
	}
	if err := s.SyncAll(ctx); err != nil || !s.Truncated {
		return err
	}
	return errHolderBehind
}

// withAnyHolder calls try for the live holders of topic until one call succeeds or holderTimeout has passed without progress. Calls
// overlap, so that a frozen holder does not use up the time. It returns errNoHolder if there is no holder, or if try returned that for all.
func (r *Replica) withAnyHolder(ctx context.Context, topic string, try func(context.Context, peer.ID) error) error {
	waiting, err := r.holdersByPreference(ctx, topic)
	if err != nil {
		return err
	}
	var attempts sync.WaitGroup
	defer attempts.Wait()
	ctx, cancel := progress.WithTimeout(ctx, holderTimeout)
	defer cancel()
	next := time.NewTimer(holderDelay)
	defer next.Stop()
	ctx = progress.OnNote(ctx, func() { next.Reset(holderTimeout / 2) })
	results, failure := make(chan error, len(waiting)), errNoHolder
	for running := 0; running+len(waiting) > 0; {
		if len(waiting) > 0 {
			holder := waiting[0]
			waiting, running = waiting[1:], running+1
			attempts.Go(func() { results <- r.tryHolder(ctx, holder, try) })
		}
		next.Reset(holderDelay)
		select {
		case err := <-results:
			if running--; err == nil {
				return nil
			} else if failure == errNoHolder && !errors.Is(err, errNoHolder) {
				failure = err
			}
		case <-next.C:
		}
	}
	return failure
}

// tryHolder repeats try until it succeeds, the member turns out not to be a holder, or ctx ends.
func (r *Replica) tryHolder(ctx context.Context, member gossipstate.ID, try func(context.Context, peer.ID) error) error {
	failure := fmt.Errorf("the sync with %s did not finish within %s", PeerOf(member), holderTimeout)
	for ctx.Err() == nil {
		err := r.connect(ctx, conns.Sync, member)
		if err == nil {
			err = try(ctx, PeerOf(member))
		}
		if err == nil || errors.Is(err, errNoHolder) || errors.Is(err, ErrStopped) {
			return err
		}
		if errors.Is(err, holder.ErrFetching) {
			progress.Note(ctx)
		}
		if wait.Sleep(ctx, holderDelay) {
			failure = err
		}
	}
	return failure
}

// holdersByPreference returns the other live holders of topic in the order in which to try them. Known holders precede assumed ones.
// Those that have just changed their topics come later, because they may not have the state yet. Otherwise connected ones are first.
func (r *Replica) holdersByPreference(ctx context.Context, topic string) (holders []gossipstate.ID, err error) {
	err = r.do(ctx, func(t *loop) {
		v, now := t.view, time.Now()
		costs := map[gossipstate.ID][]uint64{}
		holders = v.Confirmers(topic, now)
		for _, h := range holders {
			var assumed, distant uint64
			if v.Lists.Holding(h, topic) != topiclist.Holds {
				assumed = 1
			}
			changed := uint64(now.Add(-2 * holderTimeout).UnixMilli())
			if list := v.Members().State.GetOwned(h, topiclist.Key); list.Live() {
				changed = max(changed, list.Entry.Written)
			}
			if r.host.Network().Connectedness(PeerOf(h)) != network.Connected {
				distant = 1
			}
			costs[h] = []uint64{assumed, changed, distant, t.rng.Uint64()}
		}
		slices.SortFunc(holders, func(a, b gossipstate.ID) int { return slices.Compare(costs[a], costs[b]) })
	})
	return holders, err
}
