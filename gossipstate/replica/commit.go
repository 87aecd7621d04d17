package replica

// This file commits changes of this node's own namespace, including the withdrawals that it makes by itself.

import (
	"errors"
	"fmt"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// commit prepares a change of this node's own namespace, stores it, and then makes it visible and publishes it. After an error
// nothing has changed.
//
// A digest that changes no entry is published even if it cannot be stored. Nothing can be lost with it, since the next start takes
// a higher generation, and without new beat chains all peers would declare the node dead.
func (t *loop) commit(tt *topicState, mutations []gossipstate.Mutation, now time.Time) (gossipstate.Result, error) {
	return t.commitForgetting(tt, mutations, t.forgetBefore(now), now)
}

// commitForgetting is like commit, with the time before which tombstones may be dropped: see gossipstate.State.Prepare.
func (t *loop) commitForgetting(tt *topicState, mutations []gossipstate.Mutation, forgetBefore uint64, now time.Time) (gossipstate.Result, error) {
	pending, err := t.prepare(tt, mutations, forgetBefore, now)
	if err != nil {
		if t.me.Writable() {
			t.r.counters.one(CountWrites, "refused")
		}
		return gossipstate.Result{}, err
	}
	return t.install(tt, pending, arrival{heard: true}, now)
}

// prepare signs a change of this node's own namespace. It has no effect.
func (t *loop) prepare(tt *topicState, mutations []gossipstate.Mutation, forgetBefore uint64, now time.Time) (*gossipstate.Pending, error) {
	if !t.me.Published {
		return nil, ErrStopped
	}
	if t.me.Conflict {
		return nil, ErrIdentityConflict
	}
	if tt.phase == topicLeft {
		return nil, &UnknownTopicError{tt.name}
	}
	return tt.state.Prepare(t.selfOn(tt.name), mutations, t.r.sign, now, forgetBefore)
}

// install stores a prepared change of this node's own namespace, and then makes it visible and publishes it.
func (t *loop) install(tt *topicState, pending *gossipstate.Pending, a arrival, now time.Time) (gossipstate.Result, error) {
	if err := t.disk.storeOwn(tt.name, pending, now); err != nil && len(pending.Changed())+len(pending.Removed()) > 0 {
		return gossipstate.Result{}, fmt.Errorf("%w: %w", ErrNotStored, err)
	}
	result := tt.state.Install(pending)
	if tt.name == wire.Members {
		t.me.signed = t.me.Self
	}
	t.r.counters.one(CountWrites, "applied")
	t.applied(tt, t.r.self, &result, a, now)
	tt.wakePublisher()
	return result, nil
}

func (tt *topicState) wakePublisher() {
	select {
	case tt.wake <- struct{}{}:
	default:
	}
}

// forgetTombstones raises the floor past this node's expired tombstones, even if the node writes nothing else.
func (t *loop) forgetTombstones(tt *topicState, now time.Time) {
	if !t.me.Writable() || !tt.state.CanForget(t.r.self, t.forgetBefore(now)) {
		return
	}
	if _, err := t.commit(tt, nil, now); err != nil && !errors.Is(err, ErrIdentityConflict) {
		t.r.log.Warn("cannot drop old tombstones", "topic", tt.name, "error", err)
	}
}

// forgetBefore returns the time, in unix ms, before which tombstones are older than Config.TombstoneTTL.
func (t *loop) forgetBefore(now time.Time) uint64 {
	return uint64(max(0, now.Add(-t.r.cfg.TombstoneTTL).UnixMilli()))
}

// withdrawBeaten writes tombstones for this node's live entries that a change of another owner has beaten.
func (t *loop) withdrawBeaten(tt *topicState, result *gossipstate.Result, now time.Time) {
	if !t.me.Writable() {
		return
	}
	tt.noticeCopies(result.Changed)
	keys := make([]string, 0, len(result.Changed))
	for _, e := range result.Changed {
		keys = append(keys, e.Key)
	}
	withdrawals := tt.withdrawals(keys)
	if len(withdrawals) == 0 {
		return
	}
	if _, err := t.commit(tt, withdrawals, now); err != nil {
		t.r.log.Warn("cannot withdraw values that other nodes have overwritten", "topic", tt.name, "error", err)
	}
}

// withdrawals returns a withdrawal for each of keys under which another owner's entry beats a live entry of this node.
// It leaves out those that must wait; see holdback.
func (tt *topicState) withdrawals(keys []string) []gossipstate.Mutation {
	return withdrawalsOf(tt.holdback.filter(tt.state, tt.self, tt.state.Beaten(tt.self, keys), time.Now()))
}

func withdrawalsOf(keys []string) (all []gossipstate.Mutation) {
	for _, key := range keys {
		all = append(all, gossipstate.Mutation{Key: key, Withdraw: true})
	}
	return all
}

// expire writes tombstones for this node's expired keys.
func (t *loop) expire(tt *topicState, now time.Time) {
	if !t.me.Writable() {
		return
	}
	var expired []gossipstate.Mutation
	for _, key := range tt.state.Expired(t.r.self, now) {
		// The tombstone keeps the entry's clock, so it does not beat a concurrent write of another owner.
		expired = append(expired, tt.state.GetOwned(t.r.self, key).Withdrawal())
	}
	if len(expired) == 0 {
		return
	}
	if _, err := t.commit(tt, expired, now); err != nil && !errors.Is(err, ErrIdentityConflict) {
		t.r.log.Warn("cannot expire keys", "topic", tt.name, "error", err)
	}
}
