package replica

import (
	"context"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// askParallel is how many members are asked at one time.
const askParallel = 16

// Ask asks every live member but this node for its digests of the topic, dialling those that are not connected. The answers
// are in the order of Members.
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
		for _, m := range tb.live.Members(time.Now()) {
			if m.Owner != t.r.self && m.Status == liveness.Alive {
				peers = append(peers, PeerOf(m.Owner))
			}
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

// behind counts the owners of which items hold less than this replica.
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

// WaitSeen waits until n live members hold this node's state at version v or above, all of them for n < 0, and says how many
// do. It ends with ctx's error when that comes first; seen and of are right all the same.
func (t *Topic) WaitSeen(ctx context.Context, v gossipstate.Version, n int) (seen, of int, err error) {
	has := map[peer.ID]bool{}
	for pause := seenPollMin; ; pause = min(2*pause, seenPollMax) {
		members, err := t.liveMembers(ctx)
		if err != nil {
			return seen, of, err
		}
		t.askSeen(ctx, v, members, has)
		seen, of = 0, len(members)
		for _, p := range members { // one that has it may have died since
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

// askSeen adds to has the members that hold v.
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
			if t.r.hasOwn(ctx, p, t.name, v) == nil { // else it is asked again
				mu.Lock()
				has[p] = true
				mu.Unlock()
			}
			return nil
		})
	}
	_ = g.Wait() // there is none
}

// hasOwn asks p whether it has this node's state at version v; an error when it has not, or does not say.
func (r *Replica) hasOwn(ctx context.Context, p peer.ID, topic string, v gossipstate.Version) error {
	_, err := r.withPeer(ctx, p, func(_ context.Context, s *session) error { return s.hasOwn(topic, v) })
	return err
}
