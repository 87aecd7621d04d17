// This file runs the pulls that policy.Pulls schedules.

package replica

import (
	"context"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// key names owner's copy on this topic for package policy.
func (tt *topicState) key(owner gossipstate.ID) policy.Key {
	return policy.Key{Topic: tt.name, Owner: owner}
}

// requestPull schedules a pull of owner's copy at due, first from the peer from. It reports whether the pull is pending.
func (t *loop) requestPull(tt *topicState, owner gossipstate.ID, from peer.ID, due time.Time) bool {
	if !t.pulls.Has(tt.key(owner)) && t.flagged(owner) {
		t.r.counters.one(CountPull, "flagged") // periodic syncs fetch what it signs
		return false
	}
	source, _ := linkID(from) // zero for a peer that cannot serve a pull
	if !t.pulls.Request(t.view(time.Now()), tt.key(owner), source, due) {
		t.r.counters.one(CountPull, "refused")
		return false
	}
	return true
}

// duePulls starts the pulls that are due, each in its own goroutine.
func (t *loop) duePulls(now time.Time) {
	v := t.view(now)
	v.Lacks = func(k policy.Key) bool { return t.owners().holding(k.Owner, k.Topic) == lacks }
	for _, a := range t.pulls.Due(v) {
		var from peer.ID // if it stays empty, the attempt fails without a dial
		switch l := t.links.of(t.peers.Get(a.From)); {
		case a.HandBack:
			from = t.dialTarget(a.From)
		case l != nil:
			from = l.peer
		case a.From != gossipstate.ID{}:
			from = PeerOf(a.From)
		}
		want := t.topics[a.Topic].wantOf(a.Owner, from)
		if a.Snapshot {
			want.Generation, want.Version = 0, 0
		}
		t.tasks.spawn(func(ctx context.Context) { t.r.runPull(ctx, a, from, want) })
	}
}

// runPull runs one attempt and reports its result to the loop.
func (r *Replica) runPull(ctx context.Context, a policy.PullAttempt, from peer.ID, want wire.Want) {
	s, err := r.withPeer(ctx, from, func(ctx context.Context, s *session) error { return s.pull(ctx, a.Topic, []wire.Want{want}) })
	result := s.result(err)
	r.do(ctx, func(t *loop) {
		if result.OK && result.Repaired > 0 || result.Staged > 0 {
			r.counters.one(CountPull, "ok")
		} else {
			r.counters.one(CountPull, "failed")
		}
		var held *gossipstate.Digest
		if d, _, ok := t.topics[a.Topic].state.Digest(a.Owner); ok {
			held = &d
		}
		t.pulls.Done(a, result, held, time.Now())
	})
}
