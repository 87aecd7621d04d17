// This file changes the membership: at an operator's request, and when a voter has returned with a new store.

package group

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/multiformats/go-multistream"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

const (
	// inviteTimeouts is the number of election timeouts for which the leader tries to reach a peer that is to be added (guess).
	inviteTimeouts = 10
	// maxLag is the number of committed entries that a learner may lack when it is promoted: one batch.
	maxLag = maxBatch
)

// AddVoter makes p a learner, and returns once it has caught up and votes. This node must be a voter. Errors: ErrRefused and those of Call.
func (g *Group) AddVoter(ctx context.Context, p peer.ID) error { return g.changeVoter(ctx, kindAdd, p) }

// RemoveVoter removes p from the group. This node must be a voter. Errors: ErrRefused and those of Call.
func (g *Group) RemoveVoter(ctx context.Context, p peer.ID) error {
	if view, _ := g.View(); g.Configured() && !slices.Contains(view.Voters, p) {
		return refuse("%s is not a voter", g.named(p))
	}
	return g.changeVoter(ctx, kindRemove, p)
}

func (g *Group) changeVoter(ctx context.Context, kind byte, p peer.ID) error {
	owner, err := replica.OwnerOf(p)
	switch v := g.running(); {
	case !g.Configured():
		return ErrNotConfigured
	case err != nil:
		return refuse("%s cannot be a voter: %v", p, err)
	case kind == kindAdd && g.replica.ReadOnly(p):
		return refuse("%s cannot be a voter: it is a read-only member", g.named(p))
	case v == nil || !v.status().roster.votes(g.self):
		return refuse("this node is not a voter: run the command on one")
	}
	_, err = g.call(ctx, frame{kind, owner[:]})
	return err
}

// administer carries out a request to add or remove p, in as many steps as that takes.
func (v *voter) administer(ctx context.Context, from peer.ID, kind byte, p peer.ID) error {
	if !v.status().roster.votes(from) && (from != p || kind != kindRemove) { // a voter may repeat the request for its own removal
		return refuse("only a voter may change the voters")
	}
	for start := time.Now(); ; {
		var done bool
		err := v.do(ctx, func() (err error) {
			switch {
			case !v.leads():
				err = ErrNotLeader
			case kind == kindAdd:
				done, err = v.add(p, time.Since(start))
			default:
				done, err = v.remove(p)
			}
			return err
		})
		if err != nil || done {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(v.tick() / 2):
		}
	}
}

// add keeps p among the candidates, and reports whether it votes. reconfigure makes the changes.
func (v *voter) add(p peer.ID, waited time.Duration) (done bool, err error) {
	r := v.live.roster
	learner, learns := r.seatOf(p, true)
	if learns && !v.reaches(learner.Store) && waited >= inviteTimeouts*v.cfg.ElectionTimeout {
		return false, refuse("the leader has lost contact with %s, which stays a learner until it returns or is removed", v.named(p))
	}
	if r.votes(p) || learns {
		return !learns, nil
	}
	if len(r.peers()) >= MaxVoters {
		return false, refuse("a group has at most %d voters: remove one first", MaxVoters)
	}
	v.leadership.candidates[p] = time.Now()
	l := v.links[p]
	if l == nil || l.store.Load() != 0 || l.err.Load() == nil {
		return false, nil
	}
	switch err := *l.err.Load(); {
	case errors.Is(err, multistream.ErrNotSupported[protocol.ID]{}) && waited > v.cfg.ElectionTimeout:
		return false, refuse("%s does not list itself as a voter: add its id to its consensus.voters, and restart it", v.named(p))
	case waited < inviteTimeouts*v.cfg.ElectionTimeout:
		return false, nil
	case errors.Is(err, errDeclined):
		return false, refuse("%s declines to join this group: see 'p2pnode consensus status' there", v.named(p))
	}
	return false, refuse("the leader cannot reach %s", v.named(p))
}

// remove proposes the removal of p's next seat.
func (v *voter) remove(p peer.ID) (done bool, err error) {
	delete(v.leadership.candidates, p)
	if s, ok := v.live.roster.seatOf(p, true); ok {
		v.change(raftpb.ConfChangeRemoveNode, s)
		return false, nil
	}
	gone, ok := v.live.roster.seatOf(p, false)
	if !ok || v.leadership.changing {
		return !ok, nil
	}
	var rest int
	var missing []Voter
	for _, s := range v.live.roster.Seats {
		if s.Learner || s == gone {
			continue
		}
		if rest++; !v.reaches(s.Store) || v.member(s.peer()).down() {
			missing = append(missing, v.named(s.peer()))
		}
	}
	switch {
	case rest == 0:
		return false, refuse("%s is the only voter", v.named(p))
	case rest-len(missing) <= rest/2:
		return false, refuse("without %s the group would have no majority; unreachable: %s", v.named(p), join(missing))
	case p == v.self: // the next leader removes this voter
		v.transfer()
	default:
		v.change(raftpb.ConfChangeRemoveNode, gone)
	}
	return false, nil
}

// change proposes a membership change unless one is under way.
func (v *voter) change(kind raftpb.ConfChangeType, s seat) {
	if !v.leadership.changing {
		v.leadership.changing = v.raft.ProposeConfChange(confChange(kind, s)) == nil
	}
}

// reconfigure takes the next step towards a roster in which every member and candidate votes with the store that it has now. A new
// store becomes a learner; once it has caught up, the peer's old store is removed and then the new one promoted. A peer thus never has
// two votes.
func (v *voter) reconfigure() {
	if !v.leads() {
		return
	}
	r := v.live.roster
	for p, l := range v.links {
		store := l.store.Load()
		learner, learns := r.seatOf(p, true)
		old, votes := r.seatOf(p, false)
		_, seated := r.find(store)
		_, asked := v.leadership.candidates[p]
		switch {
		case store == 0:
		case learns && learner.Store != store:
			v.change(raftpb.ConfChangeRemoveNode, learner)
		case !seated && (votes || asked && len(r.peers()) < MaxVoters):
			v.change(raftpb.ConfChangeAddLearnerNode, seat{Owner: ownerOf(p), Store: store})
		case !learns || !v.caughtUp(store):
		case votes:
			v.change(raftpb.ConfChangeRemoveNode, old)
		default:
			v.change(raftpb.ConfChangeAddNode, learner)
		}
	}
}

// caughtUp reports whether a learner has the current roster and nearly all of the log.
func (v *voter) caughtUp(learner uint64) (yes bool) {
	v.raft.WithProgress(func(store uint64, _ raft.ProgressType, p tracker.Progress) {
		yes = yes || store == learner && p.Match >= v.live.roster.Index && p.Match+maxLag >= v.live.applied
	})
	return yes
}
