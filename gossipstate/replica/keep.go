package replica

import (
	"errors"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func newKeeper(r *Replica) *keeper.Keeper {
	return keeper.New(r.self, keeper.Config{
		Keep: r.cfg.Keep, After: r.cfg.KeepAfter, ForgetAfter: r.cfg.Liveness.ForgetAfter, TombstoneTTL: r.cfg.TombstoneTTL,
	})
}

func (t *table) keeperView(tt *topicTable, now time.Time) *keeper.View {
	return &keeper.View{
		State: tt.state, Members: keeper.MembersOf(t.live, now), Access: t.access, Full: t.footprint() > t.r.cfg.MaxMemory/2,
		Now: now, Wall: now,
	}
}

// keepKeys commits what the keeper of each topic decides: it adopts the shared keys of gone owners and maintains this node's copies.
func (t *table) keepKeys(now time.Time) {
	if !t.me.published || t.me.conflict || t.me.status == wire.Leaving {
		return
	}
	for _, tt := range t.userTopics() {
		if !tt.keeper.Due(now) {
			continue
		}
		plan := tt.keeper.Step(t.keeperView(tt, now))
		if err := errors.Join(
			t.commitKept(tt, plan.Withdraw, "withdrawn", now), t.commitKept(tt, plan.Reassert, "reasserted", now), t.adopt(tt, plan.Adopt, now),
		); err != nil {
			t.r.log.Warn("cannot keep the shared keys of members that are gone; trying again", "topic", tt.name, "error", err)
		}
	}
}

// adopt commits copies of the entries of gone owners.
func (t *table) adopt(tt *topicTable, copies []gossipstate.Mutation, now time.Time) error {
	if err := t.commitKept(tt, copies, "adopted", now); err != nil || len(copies) == 0 {
		return err
	}
	deletions := 0
	for i := range copies {
		if copies[i].Delete {
			deletions++
		}
	}
	t.r.log.Info("adopted shared keys of members that are gone", "topic", tt.name, "keys", len(copies)-deletions, "deletions", deletions)
	return nil
}

// commitKept commits mutations, if there are any, and counts them under label.
func (t *table) commitKept(tt *topicTable, mutations []gossipstate.Mutation, label string, now time.Time) error {
	if len(mutations) == 0 {
		return nil
	}
	if err := t.revive(tt, now); err != nil {
		return err
	}
	if _, err := t.commit(tt, mutations, now); err != nil {
		return err
	}
	t.r.counters.add(CountKeep, label, uint64(len(mutations)))
	return nil
}

// noticeCopies has the keeper look at once when a copy has arrived under a key of this node: it may hide a later write.
func (tt *topicTable) noticeCopies(changed []*gossipstate.Entry) {
	if slices.ContainsFunc(changed, func(e *gossipstate.Entry) bool {
		return origin.Of(gossipstate.ID{}, e).Copy && tt.state.GetOwned(tt.self, e.Key).Entry != nil
	}) {
		tt.keeper.Hurry()
	}
}

// atRisk are the shared keys whose value only gone owners hold, and that no node has adopted in time.
func (t *table) atRisk(tt *topicTable) map[string]bool {
	keys := map[string]bool{}
	for _, key := range tt.keeper.AtRisk(t.keeperView(tt, time.Now())) {
		keys[key] = true
	}
	return keys
}
