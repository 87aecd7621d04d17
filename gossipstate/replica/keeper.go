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
		Retain: r.trusted(),
	})
}

func (t *loop) keeperView(tt *topicState, now time.Time) *keeper.View {
	owners, members := t.owners(), keeper.MembersOf(t.live, now)
	for i := range members {
		m := &members[i]
		m.Lacks, m.Legacy = owners.holding(m.ID, tt.name) == lacks, owners.topicList(m.ID) == nil
	}
	leaving := t.access.retiring() || tt.phase != topicJoined
	return &keeper.View{
		State: tt.state, Members: members, Access: t.access.list, Full: owners.footprint() > t.memory.limit/2 || leaving,
		Quota: t.quota(tt), Now: now, Wall: now, Started: t.began, Unverified: &tt.copies.Unverified,
	}
}

// keeping reports whether this node runs its keepers.
func (me *identity) keeping() bool { return me.Writable() && me.Status != wire.Leaving }

// keepersBusy reports whether a keeper waits for the next tick.
func (v ownerView) keepersBusy() bool {
	for name, tt := range v.topics {
		if name != wire.Members && tt.phase != topicLeft && tt.keeper.Busy() {
			return true
		}
	}
	return false
}

// inherits reports whether this node keeps values of a retired member.
func (tt *topicState) inherits(access *gossipstate.Access) bool {
	return slices.ContainsFunc(tt.state.Contested(tt.self), (&keeper.View{Access: access}).Inherited)
}

// keepKeys commits what the keeper of each topic decides: it adopts the shared keys of gone owners and maintains this node's copies.
func (t *loop) keepKeys(now time.Time) {
	if !t.me.keeping() {
		return
	}
	for _, tt := range t.userTopics() {
		if !tt.keeper.Due(now) {
			continue
		}
		plan := tt.keeper.Step(t.keeperView(tt, now))
		if inherits, known := tt.keeper.Inherits(); known {
			t.disk.marks.set(markInherited+tt.name, inherits)
		}
		tt.copies.Expire(now)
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

// noticeKeeper makes this node's keeper wait if another owner has just adopted keys.
func (tt *topicState) noticeKeeper(owner gossipstate.ID, change *gossipstate.Result, now time.Time) {
	adopted := func(e *gossipstate.Entry) bool { return origin.Of(owner, e).Author != owner }
	if len(change.ReplacedCopies) == 0 && slices.ContainsFunc(change.Changed, adopted) {
		tt.keeper.Yield(owner, now)
	}
}

// Unadopted describes the shared keys of one gone member on one topic that no node has adopted.
type Unadopted struct {
	Topic  string
	Member peer.ID
	Keys   int
	// Retained is set in a trusted network, where the member is not forgotten while it holds such keys. Otherwise they are lost then.
	Retained bool
}

// Unadopted summarizes the keys that ListOptions.AtRisk lists, by topic and then member. It may be a few seconds out of date.
func (r *Replica) Unadopted(ctx context.Context) (all []Unadopted, err error) {
	err = r.do(ctx, func(t *loop) {
		for _, tt := range t.userTopics() {
			for _, item := range tt.state.Items() {
				if left, _ := tt.keeper.Remainder(tt.state, item.Owner); len(left.Unadopted) > 0 {
					all = append(all, Unadopted{Topic: tt.name, Member: PeerOf(item.Owner), Keys: len(left.Unadopted), Retained: r.trusted()})
				}
			}
		}
	})
	return all, err
}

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
	stopped := r.do(ctx, func(t *loop) {
		if _, err = t.forgettable(owner); err == nil && !result.Local && !t.access.list.Authority(r.self) {
			err = ErrNoAuthority
		}
	})
	if err = errors.Join(stopped, err); err == nil {
		result.Removed, err = r.takeOverAll(ctx, owner, true, o.KeepKeys)
	}
	if err == nil && o.KeepKeys {
		result.Removed = 0
		result.Kept, err = r.takeOverAll(ctx, owner, false, true)
	}
	if err != nil {
		return ForgetResult{}, err
	}
	var generation gossipstate.Generation
	stopped = r.do(ctx, func(t *loop) {
		if generation, err = t.forgettable(owner); err == nil && result.Local && t.owners().isMember(owner) {
			now := time.Now()
			if t.retention.trusted {
				t.retention.custody.record(t.retention.custody.releases(t.owners(), owner, now))
				t.forgetSilent(now) // publishes them, before a peer's notice can bring the member back
			}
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

// takeOverAll adopts the shared keys that only owner holds on any of this node's topics, and returns how many of them have a value. If
// complete is set, keys that this node cannot adopt are an error.
func (r *Replica) takeOverAll(ctx context.Context, owner gossipstate.ID, dryRun, complete bool) (values int, err error) {
	if err := r.awaitReady(ctx); err != nil {
		return 0, err
	}
	for _, name := range r.Topics() {
		topic, err := r.Topic(name)
		if err != nil {
			return 0, err
		}
		count, err := topic.takeOver(ctx, owner, keeper.Scope{Own: true, Unverified: true}, dryRun)
		if err != nil {
			return 0, err
		}
		if complete && count.Left > 0 {
			return 0, &CannotKeepError{Topic: name, Keys: count.Left}
		}
		values += count.Values
	}
	return values, nil
}
