// This file gives package limits its inputs: what the members advertise, and this node's own state.

package holder

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/limits"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// limitsOf returns the limits that a member advertises.
func (v *View) limitsOf(member gossipstate.ID) wire.Limits {
	return limits.Parse(v.Described(member, limits.Key))
}

// networkLimits caches the smallest limits among the members that are neither dead nor have left.
type networkLimits struct {
	// The state of the members topic for which the other fields hold. A member without keys causes no event, so both are needed.
	seq     uint64
	members int

	smallest wire.Limits
	limiting []gossipstate.ID // the members whose limits are below this node's, sorted
}

// advertisedLimits yields the value of limits.Key of each running member that may write, sorted by member.
func (v *View) advertisedLimits(yield func(wire.ID, []byte) bool) {
	for _, item := range v.Members().State.Items() {
		if v.access.list.ReadOnly(item.Owner) || IsGone(v.Live.Status(item.Owner)) {
			continue
		}
		if !yield(item.Owner, v.Described(item.Owner, limits.Key)) {
			return
		}
	}
}

// NetworkLimits returns the smallest limits among the members, and the members whose limits are below this node's, sorted.
func (v *View) NetworkLimits() (smallest wire.Limits, limiting []wire.ID) {
	n, members := &v.limits, v.Members().items.Len()
	if n.seq != v.membership || n.members != members {
		n.seq, n.members = v.membership, members
		n.smallest, n.limiting = limits.Smallest(v.Self, v.advertisedLimits)
	}
	return n.smallest, n.limiting
}

// Quota returns the size up to which this node's state on a topic may grow.
func (v *View) Quota(tt *Topic) wire.Limits {
	if tt.Name == wire.Members || len(tt.salvaged) > wire.MaxEntries || SizeOf(tt.salvaged) > wire.MaxBytes {
		return tt.Domain.Limits() // salvaged entries were accepted once, and must not be lost because a member has joined since
	}
	if v.cfg.Quota != (wire.Limits{}) {
		return v.cfg.Quota
	}
	smallest, _ := v.NetworkLimits()
	return smallest
}

// ExceedsPeer reports whether a member would reject the state under d as too large, which would end its sync.
func (v *View) ExceedsPeer(d *gossipstate.Digest, member gossipstate.ID) bool {
	if wire.BaseLimits().Allow(d) {
		return false
	}
	return member != d.Owner && v.IsMember(member) && !v.limitsOf(member).Allow(d)
}

// Own returns this node's part of the topic.
func (tt *Topic) Own() limits.Namespace {
	return limits.Namespace{State: tt.State, Owner: tt.Self, Expendable: tt.expendable}
}

// SetExpendable names the prefixes of the keys that may be deleted when a write would exceed the quota.
func (h *Holder) SetExpendable(topic string, prefixes []string) {
	h.topics[topic].expendable = prefixes
}

// QuotasEvery is the time between two checks of the quotas for the log.
const QuotasEvery = 5 * time.Second

// warnOfQuotas logs the quotas that have become nearly full.
func (h *Holder) warnOfQuotas(now time.Time) {
	if now.Before(h.nextQuotaCheck) {
		return
	}
	h.nextQuotaCheck = now.Add(QuotasEvery)
	for _, tt := range h.UserTopics() {
		quota := h.Quota(tt)
		used, full := tt.Own().NearlyFull(quota)
		if begun, _ := tt.nearlyFull.update(full, now); begun {
			h.driver.Log(Warn, "this node's quota on a topic is nearly used up: delete keys, or write on other nodes", "topic", tt.Name,
				"entries", used.Entries, "max_entries", quota.Entries, "bytes", used.Bytes, "max_bytes", quota.Bytes)
		}
	}
}

// FitQuota adds the deletions of expendable keys that mutations need. It commits nothing.
func (h *Holder) FitQuota(tt *Topic, mutations []gossipstate.Mutation, now time.Time) ([]gossipstate.Mutation, error) {
	return tt.Own().Fit(mutations, func(all []gossipstate.Mutation) error {
		_, err := tt.State.Prepare(h.selfOn(tt.Name), all, h.env.Sign, h.env.Wall(now), h.Life.ForgetBefore(tt.Name, now))
		return err
	})
}
