package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func newKeeper(r *Replica) *keeper.Keeper {
	return keeper.New(r.self, keeper.Config{
		Keep: r.cfg.Keep, After: r.cfg.KeepAfter, ForgetAfter: r.cfg.Liveness.ForgetAfter, TombstoneTTL: r.cfg.TombstoneTTL,
	})
}

func (t *loop) keeperView(tt *topicState, now time.Time) *keeper.View {
	return &keeper.View{
		State: tt.state, Members: keeper.MembersOf(t.live, now), Access: t.access, Full: t.footprint() > t.r.cfg.MaxMemory/2,
		Now: now, Wall: now,
	}
}

// keepKeys commits what the keeper of each topic decides: it adopts the shared keys of gone owners and maintains this node's copies.
func (t *loop) keepKeys(now time.Time) {
	if !t.me.Writable() || t.me.Status == wire.Leaving {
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
func (t *loop) adopt(tt *topicState, copies []gossipstate.Mutation, now time.Time) error {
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
func (t *loop) commitKept(tt *topicState, mutations []gossipstate.Mutation, label string, now time.Time) error {
	if len(mutations) == 0 {
		return nil
	}
	if err := t.signSalvaged(tt, now); err != nil {
		return err
	}
	if _, err := t.commit(tt, mutations, now); err != nil {
		return err
	}
	t.r.counters.add(CountKeep, label, uint64(len(mutations)))
	return nil
}

// noticeCopies has the keeper look at once when a copy has arrived under a key of this node: it may hide a later write.
func (tt *topicState) noticeCopies(changed []*gossipstate.Entry) {
	if slices.ContainsFunc(changed, func(e *gossipstate.Entry) bool {
		return origin.Of(gossipstate.ID{}, e).Copy && tt.state.GetOwned(tt.self, e.Key).Entry != nil
	}) {
		tt.keeper.Hurry()
	}
}

// atRisk are the shared keys whose value only gone owners hold, and that no node has adopted in time.
func (t *loop) atRisk(tt *topicState) map[string]bool {
	keys := map[string]bool{}
	for _, key := range tt.keeper.AtRisk(t.keeperView(tt, time.Now())) {
		keys[key] = true
	}
	return keys
}

// keptSeenWithin is how long an authority waits for the live members to hold the keys that it has adopted before it has them forget
// the writer. A member that gets the two in the other order misses the keys in between. Guess.
const keptSeenWithin = 2 * time.Second

// ForgetOptions refine ForgetMember. The zero value drops the member's keys with it.
type ForgetOptions struct {
	// KeepKeys has this node first adopt the shared keys that the member alone holds, whatever Config.Keep says.
	KeepKeys bool
}

// ForgetResult says what ForgetMember did. Keys are counted over this node's topics.
type ForgetResult struct {
	Changed bool // false: the member was forgotten already
	Local   bool // the network is open, so only this node has forgotten the member
	Removed int  // shared keys whose value went with the member
	Kept    int  // shared keys that this node adopted first
}

// CannotKeepError says that ForgetMember did nothing, because this node cannot adopt all shared keys of the member.
type CannotKeepError struct {
	Topic string
	Keys  int // that this node may not write, or has no room for
}

func (e *CannotKeepError) Error() string {
	return fmt.Sprintf("this node cannot adopt %d of the member's shared keys on topic %q: it has no room for them or may not write them",
		e.Keys, e.Topic)
}

// Forget is ForgetMember without options. changed is false when the member is forgotten already.
func (r *Replica) Forget(ctx context.Context, member peer.ID) (changed bool, err error) {
	result, err := r.ForgetMember(ctx, member, ForgetOptions{})
	return result.Changed, err
}

// ForgetMember drops the state of a member that is dead or has left: on an authority for all nodes, in an open network for this node
// alone. Keys that a keeper has adopted stay. The member comes back when it starts again, or is granted membership again. Errors:
// ErrAlive, ErrNotFound when no such member is known, *CannotKeepError, those of a write, and those of EditAccess but ErrOpenNetwork.
func (r *Replica) ForgetMember(ctx context.Context, member peer.ID, o ForgetOptions) (ForgetResult, error) {
	owner, err := OwnerOf(member)
	if err != nil {
		return ForgetResult{}, err
	}
	result := ForgetResult{Local: r.gate == nil}
	if o.KeepKeys {
		if result.Kept, err = r.takeOver(ctx, owner); err != nil {
			return ForgetResult{}, err
		}
	}
	var generation gossipstate.Generation
	stopped := r.do(ctx, func(t *loop) {
		if generation, err = t.forgettable(owner); err != nil {
			return
		}
		now := time.Now()
		for _, tt := range t.userTopics() {
			result.Removed += tt.keeper.Takeover(t.keeperView(tt, now), owner).Values
		}
		if result.Local && t.isMember(owner) {
			t.forget(owner, now)
			result.Changed = true
		}
	})
	if err = errors.Join(stopped, err); err == nil && !result.Local {
		result.Changed, err = r.EditAccess(ctx, func(a *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
			return a.Forget(owner, generation), nil
		})
	}
	if err != nil {
		return ForgetResult{}, err
	}
	return result, nil
}

// forgettable returns the newest known generation of owner, or why it cannot be forgotten.
func (t *loop) forgettable(owner gossipstate.ID) (gossipstate.Generation, error) {
	d, _, held := t.members().state.Digest(owner)
	f, quarantined := t.quarantine.Get(owner)
	switch status := t.live.Status(owner); {
	case owner == t.r.self || held && (status == liveness.Alive || status == liveness.Suspect):
		return 0, ErrAlive
	case !held && !quarantined && (t.access == nil || !t.access.Forgotten(owner, 1)):
		return 0, ErrNotFound
	}
	return max(d.Generation, f.Generation), nil
}

// takeOver adopts the shared keys that owner alone holds, and returns how many have a value.
func (r *Replica) takeOver(ctx context.Context, owner gossipstate.ID) (kept int, err error) {
	if err := r.awaitReady(ctx); err != nil {
		return 0, err
	}
	var written map[string]gossipstate.Version
	stopped := r.do(ctx, func(t *loop) { kept, written, err = t.takeOver(owner, time.Now()) })
	if err := errors.Join(stopped, err); err != nil || r.gate == nil {
		return kept, err
	}
	ctx, cancel := context.WithTimeout(ctx, keptSeenWithin)
	defer cancel()
	for name, version := range written {
		_, _, _ = (&Topic{Reader{r, name}}).WaitSeen(ctx, version, -1) // anti-entropy reaches the rest
	}
	return kept, nil
}

// takeOver writes nothing unless every value fits. written is this node's new version on each topic where it wrote.
func (t *loop) takeOver(owner gossipstate.ID, now time.Time) (kept int, written map[string]gossipstate.Version, err error) {
	if _, err := t.forgettable(owner); err != nil {
		return 0, nil, err
	}
	if t.access != nil && !t.access.Authority(t.r.self) {
		return 0, nil, ErrNoAuthority
	}
	copies := map[*topicState][]gossipstate.Mutation{}
	for _, tt := range t.userTopics() {
		plan := tt.keeper.Takeover(t.keeperView(tt, now), owner)
		if plan.Left > 0 {
			return 0, nil, &CannotKeepError{Topic: tt.name, Keys: plan.Left}
		}
		if kept += plan.Values; len(plan.Adopt) > 0 {
			copies[tt] = plan.Adopt
		}
	}
	written = map[string]gossipstate.Version{}
	for tt, mutations := range copies {
		if err := t.adopt(tt, mutations, now); err != nil {
			return 0, nil, err
		}
		d, _, _ := tt.state.Digest(t.r.self)
		written[tt.name] = d.Version
	}
	return kept, written, nil
}
