// This file expires and adopts the keys of members that are gone.

package sim

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

// noteGone tells the state of Main that a member has gone or come back.
func (p *process) noteGone(tr *liveness.Transition) {
	p.topic[mainTopic].state.SetGone(tr.Owner, tr.To == liveness.Dead || tr.To == liveness.Left, p.node.wall(tr.At))
}

// keepKeys hides the expired entries of gone owners on Main, and commits what the keeper decides.
func (p *process) keepKeys(now time.Time) {
	t, cfg := p.topic[mainTopic], &p.s.cfg
	if p.node.follows {
		t.state.SetExpiryLag(policy.FollowerLag)
	}
	t.state.Expire(p.node.wall(now))
	if p.keeper == nil {
		p.keeper = keeper.New(p.node.id, keeper.Config{
			Keep: cfg.Keep, After: cfg.KeepAfter, ForgetAfter: cfg.Liveness.ForgetAfter, TombstoneTTL: cfg.TombstoneTTL,
		})
	}
	if !p.me.Published || p.leaving != nil || !p.keeper.Due(now) {
		return
	}
	plan := p.keeper.Step(&keeper.View{State: t.state, Members: keeper.MembersOf(p.live, now), Now: now, Wall: p.node.wall(now)})
	for _, mutations := range [][]gossipstate.Mutation{plan.Withdraw, plan.Reassert, plan.Adopt} {
		if len(mutations) > 0 {
			p.commitOwn(t, mutations, now)
		}
	}
}
