// This file holds this node's quota on each topic: how much of it is used, and which expendable keys to delete when a write exceeds it.

package holder

import (
	"errors"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// quotas tracks this node's quotas.
type quotas struct {
	expendable map[string][]string // key prefixes by topic
	nextCheck  time.Time
}

func newQuotas() quotas {
	return quotas{expendable: map[string][]string{}}
}

// SetExpendable names the prefixes of the keys that may be deleted when a write would exceed the quota.
func (h *Holder) SetExpendable(topic string, prefixes []string) {
	h.quotas.expendable[topic] = prefixes
}

// Usage returns the size of this node's state, without the entries that go when a write needs their space. It
// takes time in proportion to this node's tombstones and expendable keys.
func (h *Holder) Usage(tt *Topic) wire.Limits {
	d, _, _ := tt.State.Digest(tt.Self)
	q := wire.Limits{Entries: int(d.Entries), Bytes: int(d.Bytes)}
	free := map[*wire.Entry]bool{} // a set, because prefixes may overlap
	for _, prefix := range h.quotas.expendable[tt.Name] {
		for rec := range tt.State.ScanOwned(tt.Self, prefix, "") {
			free[rec.Entry] = true
		}
	}
	for _, rec := range tt.State.Tombstones(tt.Self) {
		hidden := func(other gossipstate.Record) bool { return other.Live() && other.Entry.Clock <= rec.Entry.Clock }
		if !slices.ContainsFunc(tt.State.Writers(rec.Entry.Key), hidden) {
			free[rec.Entry] = true
		}
	}
	for e := range free {
		q.Entries--
		q.Bytes -= e.Size()
	}
	return q
}

// QuotasEvery is the time between two checks of the quotas for the log.
const QuotasEvery = 5 * time.Second

// warnOfQuotas logs the quotas that have become nearly full.
func (h *Holder) warnOfQuotas(now time.Time) {
	if now.Before(h.quotas.nextCheck) {
		return
	}
	h.quotas.nextCheck = now.Add(QuotasEvery)
	for _, tt := range h.UserTopics() {
		d, _, _ := tt.State.Digest(tt.Self)
		used, quota := wire.Limits{Entries: int(d.Entries), Bytes: int(d.Bytes)}, h.Quota(tt) // an upper bound
		nearlyFull := func() bool { return Nearly(used.Entries, quota.Entries) || Nearly(used.Bytes, quota.Bytes) }
		if nearlyFull() {
			used = h.Usage(tt)
		}
		if begun, _ := tt.nearlyFull.update(nearlyFull(), now); begun {
			h.driver.Log(Warn, "this node's quota on a topic is nearly used up: delete keys, or write on other nodes", "topic", tt.Name,
				"entries", used.Entries, "max_entries", quota.Entries, "bytes", used.Bytes, "max_bytes", quota.Bytes)
		}
	}
}

// MayEvict reports whether the topic has expendable keys, and mutations would exceed the quota if none of them replaced an entry.
func (h *Holder) MayEvict(tt *Topic, mutations []gossipstate.Mutation) bool {
	if len(h.quotas.expendable[tt.Name]) == 0 {
		return false
	}
	d, _, _ := tt.State.Digest(tt.Self)
	bytes := int(d.Bytes)
	for _, m := range mutations {
		bytes += len(m.Key) + len(m.Value) + len(m.ContentType) + len(m.Ext)
	}
	limits := h.Quota(tt)
	return bytes > limits.Bytes || int(d.Entries)+len(mutations) > limits.Entries
}

// fit returns mutations, preceded by as few deletions of expendable keys as the quota requires. check tests whether a list of mutations
// can be committed. If deletions do not help, fit returns mutations unchanged, with the error of check.
func (qs *quotas) fit(tt *Topic, mutations []gossipstate.Mutation, check func([]gossipstate.Mutation) error) ([]gossipstate.Mutation, error) {
	prefixes := qs.expendable[tt.Name]
	taken := map[string]bool{}
	for _, m := range mutations {
		taken[m.Key] = true
	}
	var deletions []gossipstate.Mutation
	for {
		all := slices.Concat(deletions, mutations)
		err := check(all)
		if err == nil {
			return all, nil
		}
		over, isQuota := errors.AsType[*gossipstate.QuotaError](err)
		if !isQuota || len(prefixes) == 0 {
			return mutations, err
		}
		for excess := max(1, over.Size-over.Limit); excess > 0 && len(prefixes) > 0; prefixes = prefixes[1:] {
			for rec := range tt.State.ScanOwned(tt.Self, prefixes[0], "") {
				if !rec.Live() || taken[rec.Entry.Key] {
					continue
				}
				taken[rec.Entry.Key] = true
				deletions = append(deletions, gossipstate.Mutation{Key: rec.Entry.Key, Delete: true})
				if over.What == "bytes" {
					excess -= rec.Entry.Size()
				} else {
					excess--
				}
			}
		}
	}
}

// FitQuota adds the deletions of expendable keys that mutations need; see quotas.fit. It commits nothing.
func (h *Holder) FitQuota(tt *Topic, mutations []gossipstate.Mutation, now time.Time) ([]gossipstate.Mutation, error) {
	return h.quotas.fit(tt, mutations, func(all []gossipstate.Mutation) error {
		_, err := tt.State.Prepare(h.selfOn(tt.Name), all, h.env.Sign, h.env.Wall(now), h.Life.ForgetBefore(now))
		return err
	})
}
