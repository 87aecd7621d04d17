// This file keeps this node's own state within its quota.

package holder

import (
	"cmp"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/limits"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Quota returns the size up to which this node's state on a topic may grow.
func (v *View) Quota(tt *Topic) wire.Limits {
	if tt.Name == wire.Members {
		return tt.Domain.Limits()
	}
	if len(tt.salvaged) > wire.MaxEntries || SizeOf(tt.salvaged) > wire.MaxBytes {
		return tt.Domain.Limits() // salvaged entries were accepted once, and must not be lost because the quota is now lower
	}
	return cmp.Or(v.cfg.Quota, tt.Domain.Limits())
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
