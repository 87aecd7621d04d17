package replica

import (
	"errors"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// withdrawBeaten writes tombstones for this node's live entries that a change of another owner has beaten.
func (t *table) withdrawBeaten(tt *topicTable, result *gossipstate.Result, now time.Time) {
	if !t.me.published || t.me.conflict {
		return
	}
	tt.noticeCopies(result.Changed)
	var keys []string
	for _, e := range result.Changed {
		keys = append(keys, e.Key)
	}
	withdrawals := t.withdrawals(tt, keys)
	if len(withdrawals) == 0 {
		return
	}
	if _, err := t.commit(tt, withdrawals, now); err != nil {
		t.r.log.Warn("cannot withdraw values that others have replaced", "topic", tt.name, "error", err)
	}
}

// withdrawals are what to write for those of keys under which another owner's entry beats a live one of this node.
func (t *table) withdrawals(tt *topicTable, keys []string) []gossipstate.Mutation {
	var all []gossipstate.Mutation
	for _, key := range tt.state.Beaten(t.r.self, keys) {
		all = append(all, gossipstate.Mutation{Key: key, Withdraw: true})
	}
	return all
}

// expire writes tombstones for this node's keys whose time is over.
func (t *table) expire(tt *topicTable, now time.Time) {
	if !t.me.published || t.me.conflict {
		return
	}
	var expired []gossipstate.Mutation
	for _, key := range tt.state.Expired(t.r.self, now) {
		// With the entry's own clock: it ends what it wrote, not what another writes meanwhile.
		expired = append(expired, tt.state.GetOwned(t.r.self, key).Withdrawal())
	}
	if len(expired) == 0 {
		return
	}
	if _, err := t.commit(tt, expired, now); err != nil && !errors.Is(err, ErrIdentityConflict) {
		t.r.log.Warn("cannot expire keys", "topic", tt.name, "error", err)
	}
}
