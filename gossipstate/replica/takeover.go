// This file holds the steps by which a member's shared keys move to other nodes before it loses access.

package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/internal/progress"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// keptSeenWithin, plus keptSeenPerKey for each key, is how long a node waits for the other holders to receive what it has adopted. A
	// holder without reviews that drops the former owner first lacks the keys in between. Guess.
	keptSeenWithin = 2 * time.Second
	keptSeenPerKey = 500 * time.Microsecond

	// fetchWithin is how long an adoption tries to get the newest state of the member. Guess.
	fetchWithin = 15 * time.Second
)

// ErrRetiring is returned for a write that would be lost because this node is being retired.
var ErrRetiring = holder.ErrRetiring

// RefuseWrites makes writes of shared keys and events fail with ErrRetiring for d, or until this node loses access. The node also stops
// adopting. A d of 0 ends that.
func (r *Replica) RefuseWrites(ctx context.Context, d time.Duration) error {
	return r.do(ctx, func(t *loop) { t.holder.RefuseWrites(time.Now().Add(d)) })
}

// TakeoverOptions are the options of TakeOver. The zero value adopts only the keys that the member keeps for others, and only those
// whose original this node has held.
type TakeoverOptions struct {
	Own        bool // also adopt what the member wrote itself
	Unverified bool // also adopt copies whose original this node has never held
	DryRun     bool // only count

	// If Source is set, the member's state is first fetched from that peer, and must then be at least at Generation and Version.
	Source     peer.ID
	Generation gossipstate.Generation
	Version    gossipstate.Version
}

// TakeoverResult counts the keys of one member on one topic.
type TakeoverResult struct {
	Generation gossipstate.Generation // of the member's state that was examined; 0 if this node holds none
	Version    gossipstate.Version

	Written    int // shared keys whose value the member wrote, including those that other nodes have adopted
	Kept       int // shared keys of other writers that only the member holds
	Unverified int // those of Kept that were left out because this node has never held their original
	Owned      int // the member's keys under "~/", which cannot be adopted

	Adopted   int      // shared keys that this node adopted, or would adopt
	Left      int      // keys that it may not write or has no capacity for
	Forbidden []string // prefixes of up to three write rules that contribute to Left

	KnownSince      time.Time // when this node first saw the member
	UnverifiedSince time.Time // when the first unverified copy arrived; zero if there is none
}

// TakeOver adopts the shared keys that would be lost when member loses access, regardless of Config.Keep and up to three quarters of this
// node's quota. It commits in small steps, so other writes continue, and then waits briefly for the topic's other holders. The copies of
// the member's own writes stay only if it is removed by gossipstate.Access.Retire. Errors: those of a write, after which some keys may
// have been adopted.
func (t *Topic) TakeOver(ctx context.Context, member peer.ID, o TakeoverOptions) (TakeoverResult, error) {
	owner, err := OwnerOf(member)
	if err != nil {
		return TakeoverResult{}, err
	}
	if owner == t.r.self && !o.DryRun {
		return TakeoverResult{}, errors.New("a node cannot adopt its own keys")
	}
	if o.Source != "" && o.Source != t.r.host.ID() {
		if err := t.fetch(ctx, o.Source, keeper.Notice{Topic: t.name, Owner: owner, Generation: o.Generation, Version: o.Version}); err != nil {
			return TakeoverResult{}, err
		}
	}
	var res TakeoverResult
	if err := t.do(ctx, func(tb *loop, tt *topicState) {
		item, _ := tt.State.Item(owner)
		_, v := tb.holder.Life.Keeper(tt.Name, time.Now())
		res = TakeoverResult{
			Generation: item.Generation, Version: item.Version, KnownSince: tb.view.Live.Known(owner), UnverifiedSince: v.Unverified.Since(owner),
		}
	}); err != nil {
		return res, err
	}
	c, err := t.adopt(ctx, owner, keeper.Scope{Own: o.Own, Unverified: o.Unverified, Revoking: true}, o.DryRun)
	res.Written, res.Kept, res.Unverified, res.Owned = c.Written, c.Kept, c.Unverified, c.Owned
	res.Adopted, res.Left, res.Forbidden = c.Copied, c.Left, c.Forbidden
	return res, err
}

// fetch pulls an owner's state from source, at least once and until this node's copy covers want.
func (t *Topic) fetch(ctx context.Context, source peer.ID, want keeper.Notice) error {
	from, err := OwnerOf(source)
	if err != nil {
		return err
	}
	ctx, cancel := progress.WithTimeout(ctx, fetchWithin)
	defer cancel()
	for attempt := 0; ; attempt++ {
		held := want
		var staged *wire.Cursor
		if stopped := t.do(context.WithoutCancel(ctx), func(tb *loop, tt *topicState) {
			item, _ := tt.State.Item(want.Owner)
			held.Generation, held.Version = item.Generation, item.Version
			staged = tt.State.Staged(want.Owner, from)
			tb.dialTarget(from)
		}); stopped != nil || attempt > 0 && held.Covers(want) {
			return stopped
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("cannot fetch the member's newest state on topic %s: %w", t.name, errors.Join(err, context.Cause(ctx)))
		case <-time.After(time.Duration(min(attempt, 1)) * time.Second):
		}
		_, err = t.r.pull(ctx, source, t.name, wire.Want{Owner: held.Owner, Generation: held.Generation, Version: held.Version, Staged: staged})
	}
}

// adopt runs a keeper.Adoption, with one command of the loop for each slice.
func (t *Topic) adopt(ctx context.Context, owner gossipstate.ID, scope keeper.Scope, dryRun bool) (keeper.Count, error) {
	var adoption *keeper.Adoption
	var written gossipstate.Version
	for done := false; !done; {
		var err error
		stopped := t.do(ctx, func(tb *loop, tt *topicState) {
			now := time.Now()
			k, v := tb.holder.Life.Keeper(tt.Name, now)
			if adoption == nil {
				adoption = k.Adoption(v, owner, scope)
			}
			var copies []gossipstate.Mutation
			if copies, done = adoption.Next(v); dryRun || len(copies) == 0 {
				return
			}
			if err = tb.view.CheckRetiring(tt.Name, copies); err == nil {
				err = tb.holder.CommitDecided(lifetime.Commit{Topic: tt.Name, Purpose: lifetime.Adopt, Mutations: copies}, now)
			}
			own, _ := tt.State.Item(tt.Self)
			written = own.Version
		})
		if err := errors.Join(stopped, err); err != nil {
			return keeper.Count{}, err
		}
	}
	if written > 0 && t.r.gate.Private() {
		ctx, cancel := context.WithTimeout(ctx, keptSeenWithin+time.Duration(adoption.Copied)*keptSeenPerKey)
		defer cancel()
		_, _, _ = t.WaitSeen(ctx, written, -1) // anti-entropy reaches the rest
	}
	return adoption.Count, nil
}
