// This file holds this node's quota on each topic: how much of it is used, and which expendable keys to delete when a write exceeds it.

package replica

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Quota is how much of its quota this node uses on a topic. It excludes entries that are deleted automatically
// when a write needs the space: expendable keys, and tombstones that hide no value of another owner.
type Quota struct {
	Topic          string
	Entries, Bytes int
	Max            wire.Limits // the smallest limits among the members; the zero value means the base limits
}

// Limits returns the size up to which this node's state may grow.
func (q Quota) Limits() wire.Limits { return cmp.Or(q.Max, wire.BaseLimits()) }

// NearlyFull reports whether four fifths of the entries or of the bytes are used.
func (q Quota) NearlyFull() bool {
	return nearly(q.Entries, q.Limits().Entries) || nearly(q.Bytes, q.Limits().Bytes)
}

// quotas tracks this node's quotas.
type quotas struct {
	expendable map[string][]string // key prefixes by topic; see Topic.SetExpendable
	nextCheck  time.Time
}

func newQuotas() quotas {
	return quotas{expendable: map[string][]string{}}
}

// usage takes time in proportion to this node's tombstones and expendable keys.
func (qs *quotas) usage(tt *topicState, limits wire.Limits) Quota {
	d, _, _ := tt.state.Digest(tt.self)
	q := Quota{Topic: tt.name, Entries: int(d.Entries), Bytes: int(d.Bytes)}
	if limits != wire.BaseLimits() {
		q.Max = limits
	}
	free := map[*wire.Entry]bool{} // a set, because prefixes may overlap
	for _, prefix := range qs.expendable[tt.name] {
		for rec := range tt.state.ScanOwned(tt.self, prefix, "") {
			free[rec.Entry] = true
		}
	}
	for _, rec := range tt.state.Tombstones(tt.self) {
		hidden := func(other gossipstate.Record) bool { return other.Live() && other.Entry.Clock <= rec.Entry.Clock }
		if !slices.ContainsFunc(tt.state.Writers(rec.Entry.Key), hidden) {
			free[rec.Entry] = true
		}
	}
	for e := range free {
		q.Entries--
		q.Bytes -= e.Size()
	}
	return q
}

// quotasEvery is the time between two checks of the quotas for the log.
const quotasEvery = 5 * time.Second

// warn logs the quotas that have become nearly full.
func (qs *quotas) warn(log *slog.Logger, topics []*topicState, limitsOf func(*topicState) wire.Limits, now time.Time) {
	if now.Before(qs.nextCheck) {
		return
	}
	qs.nextCheck = now.Add(quotasEvery)
	for _, tt := range topics {
		d, _, _ := tt.state.Digest(tt.self)
		q := Quota{Entries: int(d.Entries), Bytes: int(d.Bytes), Max: limitsOf(tt)} // an upper bound
		if q.NearlyFull() {
			q = qs.usage(tt, q.Max)
		}
		if begun, _ := tt.nearlyFull.update(q.NearlyFull(), now); begun {
			log.Warn("this node's quota on a topic is nearly used up: delete keys, or write on other nodes", "topic", tt.name,
				"entries", q.Entries, "max_entries", q.Limits().Entries, "bytes", q.Bytes, "max_bytes", q.Limits().Bytes)
		}
	}
}

// SetExpendable names this node's owned keys ("~/", "work/") that may be deleted when a write would otherwise exceed the quota.
// The keys under one prefix are deleted together, in the same commit as that write; earlier prefixes go first. Each call replaces
// the previous list, which is not stored. The worker pool of a node uses this for finished jobs. Errors: ErrStopped, ctx's.
func (t *Topic) SetExpendable(ctx context.Context, prefixes []string) error {
	prefixes = slices.DeleteFunc(slices.Clone(prefixes), func(prefix string) bool { return gossipstate.Shared(t.name, prefix) })
	return t.do(ctx, func(tb *loop, _ *topicState) { tb.quotas.expendable[t.name] = prefixes })
}

// mayEvict reports whether the topic has expendable keys, and mutations would exceed limits if none of them replaced an entry.
func (qs *quotas) mayEvict(tt *topicState, mutations []gossipstate.Mutation, limits wire.Limits) bool {
	if len(qs.expendable[tt.name]) == 0 {
		return false
	}
	d, _, _ := tt.state.Digest(tt.self)
	bytes := int(d.Bytes)
	for _, m := range mutations {
		bytes += len(m.Key) + len(m.Value) + len(m.ContentType) + len(m.Ext)
	}
	return bytes > limits.Bytes || int(d.Entries)+len(mutations) > limits.Entries
}

// fit returns mutations, preceded by as few deletions of expendable keys as the quota requires. check tests whether a list of mutations
// can be committed. If deletions do not help, fit returns mutations unchanged, with the error of check.
func (qs *quotas) fit(tt *topicState, mutations []gossipstate.Mutation, check func([]gossipstate.Mutation) error) ([]gossipstate.Mutation, error) {
	prefixes := qs.expendable[tt.name]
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
			for rec := range tt.state.ScanOwned(tt.self, prefixes[0], "") {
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

// fitQuota adds the deletions of expendable keys that mutations need; see quotas.fit. It commits nothing.
func (t *loop) fitQuota(tt *topicState, mutations []gossipstate.Mutation, now time.Time) ([]gossipstate.Mutation, error) {
	return t.quotas.fit(tt, mutations, func(all []gossipstate.Mutation) error {
		_, err := tt.state.Prepare(t.selfOn(tt.name), all, t.r.sign, now, t.life.ForgetBefore(now))
		return err
	})
}
