package replica

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Quota is how much of its own share of a topic this node uses, of wire.MaxEntries and wire.MaxBytes. It leaves out what gives way
// to a write: expendable keys, and tombstones that hide no value of another owner.
type Quota struct {
	Topic          string
	Entries, Bytes int
}

// NearlyFull reports whether four fifths of the entries or of the bytes are used.
func (q Quota) NearlyFull() bool {
	return nearly(q.Entries, wire.MaxEntries) || nearly(q.Bytes, wire.MaxBytes)
}

func (t *loop) quota(tt *topicState) Quota {
	q := Quota{Topic: tt.name}
	own := tt.state.ListOwned(t.r.self, "")
	expendable := map[string]bool{}
	for _, prefix := range t.budget.expendable[tt.name] {
		for _, rec := range withPrefix(own, prefix) {
			expendable[rec.Entry.Key] = true
		}
	}
	for _, rec := range own {
		hidden := func(other gossipstate.Record) bool { return other.Live() && other.Entry.Clock <= rec.Entry.Clock }
		if rec.Live() && !expendable[rec.Entry.Key] || !rec.Live() && slices.ContainsFunc(tt.state.Writers(rec.Entry.Key), hidden) {
			q.Entries++
			q.Bytes += rec.Entry.Size()
		}
	}
	return q
}

// withPrefix returns the records whose keys begin with prefix. sorted must be sorted by key.
func withPrefix(sorted []gossipstate.Record, prefix string) []gossipstate.Record {
	from, _ := slices.BinarySearchFunc(sorted, prefix, func(r gossipstate.Record, p string) int { return strings.Compare(r.Entry.Key, p) })
	to := from
	for to < len(sorted) && strings.HasPrefix(sorted[to].Entry.Key, prefix) {
		to++
	}
	return sorted[from:to]
}

// quotasEvery is the time between two checks of the quotas for the log. A check of a full quota sorts 4,096 entries.
const quotasEvery = 5 * time.Second

func (t *loop) logQuotas(now time.Time) {
	if now.Before(t.budget.nextQuotas) {
		return
	}
	t.budget.nextQuotas = now.Add(quotasEvery)
	for _, name := range t.r.cfg.Topics {
		d, _, _ := t.topics[name].state.Digest(t.r.self)
		q := Quota{Entries: int(d.Entries), Bytes: int(d.Bytes)} // an upper bound
		if q.NearlyFull() {
			q = t.quota(t.topics[name])
		}
		if begun, _ := t.budget.quotas[name].update(q.NearlyFull(), now); begun {
			t.r.log.Warn("this node's quota on a topic is nearly used up: delete keys, or write on other nodes", "topic", name,
				"entries", q.Entries, "max_entries", wire.MaxEntries, "bytes", q.Bytes, "max_bytes", wire.MaxBytes)
		}
	}
}

// SetExpendable names this node's owned keys ("~/", "work/") that may be deleted when a write would otherwise exceed the quota.
// The keys under one prefix are deleted together, in the same commit as that write; earlier prefixes go first. Each call replaces
// the previous list, which is not stored. The worker pool of a node uses this for finished jobs. Errors: ErrStopped, ctx's.
func (t *Topic) SetExpendable(ctx context.Context, prefixes []string) error {
	prefixes = slices.DeleteFunc(slices.Clone(prefixes), func(prefix string) bool { return gossipstate.Shared(t.name, prefix) })
	return t.do(ctx, func(tb *loop, _ *topicState) { tb.budget.expendable[t.name] = prefixes })
}

// commitWithinQuota commits mutations, and deletes expendable keys with them if the quota requires it.
func (t *loop) commitWithinQuota(tt *topicState, mutations []gossipstate.Mutation, now time.Time) error {
	if len(t.budget.expendable[tt.name]) > 0 {
		if d, _, _ := tt.state.Digest(t.r.self); mayExceedQuota(&d, mutations) {
			mutations, _ = t.fitQuota(tt, mutations, now) // the commit reports the error
		}
	}
	_, err := t.commit(tt, mutations, now)
	return err
}

// mayExceedQuota reports whether mutations would exceed the quota if none of them replaced an entry.
func mayExceedQuota(d *gossipstate.Digest, mutations []gossipstate.Mutation) bool {
	bytes := int(d.Bytes)
	for _, m := range mutations {
		bytes += len(m.Key) + len(m.Value) + len(m.ContentType) + len(m.Ext)
	}
	return bytes > wire.MaxBytes || int(d.Entries)+len(mutations) > wire.MaxEntries
}

// fitQuota returns mutations, preceded by as few deletions of expendable keys as the quota requires. If they cannot be committed
// even so, it returns them unchanged with the reason.
func (t *loop) fitQuota(tt *topicState, mutations []gossipstate.Mutation, now time.Time) ([]gossipstate.Mutation, error) {
	own, prefixes := tt.state.ListOwned(t.r.self, ""), t.budget.expendable[tt.name]
	taken := map[string]bool{}
	for _, m := range mutations {
		taken[m.Key] = true
	}
	var deletions []gossipstate.Mutation
	for {
		all := slices.Concat(deletions, mutations)
		_, err := tt.state.Prepare(t.selfOn(tt.name), all, t.r.sign, now, t.forgetBefore(now))
		if err == nil {
			return all, nil
		}
		over, isQuota := errors.AsType[*gossipstate.QuotaError](err)
		if !isQuota || len(prefixes) == 0 {
			return mutations, err
		}
		for excess := max(1, over.Size-over.Limit); excess > 0 && len(prefixes) > 0; prefixes = prefixes[1:] {
			for _, rec := range withPrefix(own, prefixes[0]) {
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
