// This file holds what an operator can see of, and do about, the shared keys of members that are dead or have left.

package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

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
		for _, tt := range t.view.UserTopics() {
			counts := t.view.Life.Unadopted(tt.Name)
			for _, owner := range slices.SortedFunc(maps.Keys(counts), gossipstate.ID.Compare) {
				all = append(all, Unadopted{Topic: tt.Name, Member: PeerOf(owner), Keys: counts[owner], Retained: r.keepsKeys()})
			}
		}
	})
	return all, err
}

// MembersBehind returns the members that have been away or unwell since before a delete whose tombstone has been dropped.
// They fetch the state afresh when they recover. Errors: ErrStopped and that of ctx.
func (r *Replica) MembersBehind(ctx context.Context) (members []peer.ID, err error) {
	err = r.do(ctx, func(t *loop) { members = peersOf(t.view.Life.Behind()) })
	return members, err
}

// ForgetOptions are the options of ForgetMember. The zero value drops the member's keys together with the member.
type ForgetOptions struct {
	// KeepKeys makes this node first adopt the shared keys that only the member holds, regardless of Config.Keep.
	KeepKeys bool
	// DryRun changes nothing, and reports what would happen.
	DryRun bool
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

// ForgetMember drops the state of a member that is dead or has left. On an authority this applies to all nodes; in a non-private network it
// applies only to this node. Keys that a keeper has adopted remain. The member returns when it restarts or is granted membership again.
// Possible errors are ErrAlive, ErrNotFound for an unknown member, *CannotKeepError, the errors of a write, and those of EditAccess
// except ErrOpenNetwork.
func (r *Replica) ForgetMember(ctx context.Context, member peer.ID, o ForgetOptions) (ForgetResult, error) {
	owner, err := OwnerOf(member)
	if err != nil {
		return ForgetResult{}, err
	}
	result := ForgetResult{Local: !r.gate.Private()}
	stopped := r.do(ctx, func(t *loop) {
		if _, err = t.forgettable(owner); err == nil && !result.Local && !t.view.Access().Authority(r.self) {
			err = ErrNoAuthority
		}
	})
	if err = errors.Join(stopped, err); err == nil {
		result.Removed, err = r.adoptAll(ctx, owner, true, o.KeepKeys)
	}
	if err == nil && o.KeepKeys {
		result.Removed = 0
		result.Kept, err = r.adoptAll(ctx, owner, o.DryRun, true)
	}
	if err != nil {
		return ForgetResult{}, err
	}
	var generation gossipstate.Generation
	stopped = r.do(ctx, func(t *loop) {
		if generation, err = t.forgettable(owner); err == nil && result.Local && t.view.IsMember(owner) {
			if result.Changed = true; o.DryRun {
				return
			}
			now := time.Now()
			t.holder.Life.Dismiss(owner, now)
			t.holder.TickLifetime(now) // publishes the release, before a peer's notice can bring the member back
		}
	})
	if err = errors.Join(stopped, err); err == nil && !result.Local {
		edit := AccessEdit(func(a *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
			return a.Forget(owner, generation), nil
		})
		if o.DryRun {
			_, err = r.EditAccess(ctx, edit.DryRun(&result.Changed))
		} else {
			result.Changed, err = r.EditAccess(ctx, edit)
		}
	}
	if err != nil {
		return ForgetResult{}, err
	}
	return result, nil
}

// forgettable returns the newest known generation of owner, or why it cannot be forgotten.
func (t *loop) forgettable(owner gossipstate.ID) (gossipstate.Generation, error) {
	d, _, held := t.view.Members().State.Digest(owner)
	f, quarantined := t.holder.Life.Quarantine().Get(owner)
	switch status := t.view.Live.Status(owner); {
	case owner == t.r.self || held && (status == liveness.Alive || status == liveness.Suspect):
		return 0, ErrAlive
	case !held && !quarantined && (t.view.Access() == nil || !t.view.Access().Forgotten(owner, 1)):
		return 0, ErrNotFound
	}
	return max(d.Generation, f.Generation), nil
}

// adoptAll adopts the shared keys that only owner holds on any of this node's topics, and returns how many of them have a value. If
// complete is set, keys that this node cannot adopt are an error.
func (r *Replica) adoptAll(ctx context.Context, owner gossipstate.ID, dryRun, complete bool) (values int, err error) {
	if err := r.awaitReady(ctx); err != nil {
		return 0, err
	}
	for _, name := range r.Topics() {
		topic, err := r.Topic(name)
		if err != nil {
			return 0, err
		}
		count, err := topic.adopt(ctx, owner, keeper.Scope{Own: true, Unverified: true}, dryRun)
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
