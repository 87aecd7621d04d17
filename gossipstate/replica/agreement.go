// This file holds the queries that ask other members how much of a topic they have: Ask and WaitSeen.

package replica

import (
	"context"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// askParallel is the number of members that are queried concurrently.
const askParallel = 16

// Ask requests the topic's digests from every other live member, dialling those that are not connected. The responses are in the order
// of Members.
func (t *Topic) Ask(ctx context.Context) ([]Agreement, error) {
	members, err := t.liveMembers(ctx)
	if err != nil {
		return nil, err
	}
	answers := make([]Agreement, len(members))
	var g errgroup.Group
	g.SetLimit(askParallel)
	for i, p := range members {
		g.Go(func() error {
			answers[i] = t.ask(ctx, p)
			return nil
		})
	}
	return answers, g.Wait()
}

func (t *Topic) liveMembers(ctx context.Context) (peers []peer.ID, err error) {
	err = t.do(ctx, func(tb *loop, _ *topicState) {
		for _, owner := range tb.owners().liveHolders(t.name, time.Now()) {
			peers = append(peers, tb.dialTarget(owner))
		}
	})
	return peers, err
}

func (t *Topic) ask(ctx context.Context, p peer.ID) Agreement {
	a := Agreement{Peer: p}
	_, a.Err = t.r.withPeer(ctx, p, func(ctx context.Context, s *session) error {
		items, err := s.digests(t.name, nil)
		if err != nil {
			return err
		}
		a.Digest = Digest{Topic: t.name, Fingerprint: gossipstate.Fingerprint(items), Owners: len(items)}
		return t.do(ctx, func(_ *loop, tt *topicState) { a.Behind = tt.behind(items) })
	})
	return a
}

// behind counts the owners for which items is older than this replica's state.
func (tt *topicState) behind(items []wire.Item) int {
	have := map[gossipstate.ID]wire.Item{}
	for _, it := range items {
		have[it.Owner] = it
	}
	n := 0
	for _, ours := range tt.state.Items() {
		theirs := have[ours.Owner]
		if theirs.Generation < ours.Generation || theirs.Generation == ours.Generation && theirs.Version < ours.Version {
			n++
		}
	}
	return n
}

const (
	seenPollMin = 20 * time.Millisecond
	seenPollMax = time.Second
)

// WaitSeen blocks until n live members, or all of them if n < 0, have this node's state at version v or later. It returns the number
// that have it and the number of live members. If ctx ends first, it returns ctx's error, and both counts are still valid.
func (t *Topic) WaitSeen(ctx context.Context, v gossipstate.Version, n int) (seen, of int, err error) {
	has := map[peer.ID]bool{}
	for pause := seenPollMin; ; pause = min(2*pause, seenPollMax) {
		members, err := t.liveMembers(ctx)
		if err != nil {
			return seen, of, err
		}
		t.askSeen(ctx, v, members, has)
		seen, of = 0, len(members)
		for _, p := range members { // a member that confirmed earlier may have died since
			if has[p] {
				seen++
			}
		}
		if n < 0 && seen == of || n >= 0 && seen >= n {
			return seen, of, nil
		}
		select {
		case <-ctx.Done():
			return seen, of, ctx.Err()
		case <-time.After(pause):
		}
	}
}

// askSeen queries the members that are not yet in has, and adds those that have version v.
func (t *Topic) askSeen(ctx context.Context, v gossipstate.Version, members []peer.ID, has map[peer.ID]bool) {
	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(askParallel)
	for _, p := range members {
		mu.Lock()
		known := has[p]
		mu.Unlock()
		if known {
			continue
		}
		g.Go(func() error {
			if t.r.hasOwn(ctx, p, t.name, v) == nil { // otherwise the next round retries
				mu.Lock()
				has[p] = true
				mu.Unlock()
			}
			return nil
		})
	}
	_ = g.Wait() // the goroutines return no errors
}

// hasOwn asks p whether it has this node's state at version v. It returns an error if p does not have it or does not respond.
func (r *Replica) hasOwn(ctx context.Context, p peer.ID, topic string, v gossipstate.Version) error {
	_, err := r.withPeer(ctx, p, func(_ context.Context, s *session) error { return s.hasOwn(topic, v) })
	return err
}
