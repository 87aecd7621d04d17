// This file runs each topic's keeper, which adopts the shared keys of members that are dead or have left, and holds ForgetMember.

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
		State: tt.state, Members: keeper.MembersOf(t.live, now), Access: t.access.list, Full: t.owners().footprint() > t.memory.limit/2,
		Quota: t.quota(tt), Now: now, Wall: now,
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

// noticeCopies schedules the keeper immediately if an adopted copy has arrived for a key that this node has written, because the copy
// may hide a later write.
func (tt *topicState) noticeCopies(changed []*gossipstate.Entry) {
	if slices.ContainsFunc(changed, func(e *gossipstate.Entry) bool {
		return origin.Of(gossipstate.ID{}, e).Copy && tt.state.GetOwned(tt.self, e.Key).Entry != nil
	}) {
		tt.keeper.Hurry()
	}
}

// keptSeenWithin is how long an authority waits for the live members to receive the keys that it has adopted, before it tells them to
// forget the writer. A member that receives the two changes in the opposite order lacks the keys in between. Guess.
const keptSeenWithin = 2 * time.Second

// ForgetOptions are the options of ForgetMember. The zero value drops the member's keys together with the member.
type ForgetOptions struct {
	// KeepKeys makes this node first adopt the shared keys that only the member holds, regardless of Config.Keep.
	KeepKeys bool
}

// ForgetResult is the result of ForgetMember. Keys are counted over this node's topics.
type ForgetResult struct {
	Changed bool // false if the member was already forgotten
	Local   bool // the network is open, so only this node has forgotten the member
	Removed int  // shared keys whose value was removed with the member
	Kept    int  // shared keys that this node adopted first
}

// CannotKeepError is returned when ForgetMember did nothing because this node cannot adopt all of the member's shared keys.
type CannotKeepError struct {
	Topic string
	Keys  int // number of keys that this node may not write or has no capacity for
}

func (e *CannotKeepError) Error() string {
	return fmt.Sprintf("this node cannot adopt %d of the member's shared keys on topic %q: it has no capacity for them or may not write them",
		e.Keys, e.Topic)
}

// Forget is ForgetMember without options. changed is false when the member is forgotten already.
func (r *Replica) Forget(ctx context.Context, member peer.ID) (changed bool, err error) {
	result, err := r.ForgetMember(ctx, member, ForgetOptions{})
	return result.Changed, err
}

// ForgetMember drops the state of a member that is dead or has left. On an authority this applies to all nodes; in an open network it
// applies only to this node. Keys that a keeper has adopted remain. The member returns when it restarts or is granted membership again.
// Possible errors are ErrAlive, ErrNotFound for an unknown member, *CannotKeepError, the errors of a write, and those of EditAccess
// except ErrOpenNetwork.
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
		if result.Local && t.owners().isMember(owner) {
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
	f, quarantined := t.retention.quarantine.Get(owner)
	switch status := t.live.Status(owner); {
	case owner == t.r.self || held && (status == liveness.Alive || status == liveness.Suspect):
		return 0, ErrAlive
	case !held && !quarantined && (t.access.list == nil || !t.access.list.Forgotten(owner, 1)):
		return 0, ErrNotFound
	}
	return max(d.Generation, f.Generation), nil
}

// takeOver adopts the shared keys that only owner holds, and returns how many of them have a value.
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
		if topic, err := r.Topic(name); err == nil {
			_, _, _ = topic.WaitSeen(ctx, version, -1) // anti-entropy reaches the rest
		}
	}
	return kept, nil
}

// takeOver writes nothing unless every value fits. written is this node's new version on each topic where it wrote.
func (t *loop) takeOver(owner gossipstate.ID, now time.Time) (kept int, written map[string]gossipstate.Version, err error) {
	if _, err := t.forgettable(owner); err != nil {
		return 0, nil, err
	}
	if t.access.list != nil && !t.access.list.Authority(t.r.self) {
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
