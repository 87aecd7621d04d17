package limits

import (
	"errors"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file decides how much of a quota is used, and which keys to delete when a write exceeds it.

// Namespace is one owner's part of a topic.
type Namespace struct {
	State      *gossipstate.State
	Owner      wire.ID
	Expendable []string // the prefixes of the keys that may be deleted to make room, in that order
}

// NearlyFull reports whether four fifths of quota are used, and if so returns the Usage.
func (n Namespace) NearlyFull(quota wire.Limits) (used wire.Limits, full bool) {
	d, _, _ := n.State.Digest(n.Owner)
	if !Nearly(int(d.Entries), quota.Entries) && !Nearly(int(d.Bytes), quota.Bytes) {
		return used, false // Usage is no larger, and takes longer
	}
	used = n.Usage()
	return used, Nearly(used.Entries, quota.Entries) || Nearly(used.Bytes, quota.Bytes)
}

// Usage returns the size of the owner's state, without the entries that go when a write needs their space. It
// takes time in proportion to the owner's expendable keys.
func (n Namespace) Usage() wire.Limits {
	d, _, _ := n.State.Digest(n.Owner)
	tombstones, hiding := n.State.TombstoneSize(n.Owner)
	q := wire.Limits{
		Entries: int(d.Entries) - tombstones.Entries + hiding.Entries,
		Bytes:   int(d.Bytes) - tombstones.Bytes + hiding.Bytes,
	}
	free := map[*wire.Entry]bool{} // a set, because prefixes may overlap
	for _, prefix := range n.Expendable {
		for rec := range n.State.ScanOwned(n.Owner, prefix, "") {
			if rec.Live() {
				free[rec.Entry] = true
			}
		}
	}
	for e := range free {
		q.Entries--
		q.Bytes -= e.Size()
	}
	return q
}

// MayEvict reports whether the topic has expendable keys, and mutations would exceed the quota if none of them replaced an entry.
func (n Namespace) MayEvict(quota wire.Limits, mutations []gossipstate.Mutation) bool {
	if len(n.Expendable) == 0 {
		return false
	}
	d, _, _ := n.State.Digest(n.Owner)
	bytes := int(d.Bytes)
	for _, m := range mutations {
		bytes += len(m.Key) + len(m.Value) + len(m.ContentType) + len(m.Ext)
	}
	return bytes > quota.Bytes || int(d.Entries)+len(mutations) > quota.Entries
}

// Fit returns mutations, preceded by as few deletions of expendable keys as the quota requires. check tests whether a list of mutations
// can be committed. If deletions do not help, Fit returns mutations unchanged, with the error of check.
func (n Namespace) Fit(mutations []gossipstate.Mutation, check func([]gossipstate.Mutation) error) ([]gossipstate.Mutation, error) {
	prefixes := n.Expendable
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
			for rec := range n.State.ScanOwned(n.Owner, prefixes[0], "") {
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
