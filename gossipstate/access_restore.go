package gossipstate

import (
	"bytes"
	"maps"
	"slices"
	"strings"
)

// Restore returns the mutations that add the rules of saved, the list of a backup, to a. Where a has another rule for the same peer or
// prefix, or has removed it, a wins; kept counts those rules. Invites are left out, because they may have been used since.
func (a *Access) Restore(saved *Access) (edit []Mutation, kept int) {
	for _, key := range slices.Sorted(maps.Keys(saved.entries)) {
		switch old, now := saved.entries[key], a.entries[key]; {
		case !old.Live(), strings.HasPrefix(key, invitePrefix):
		case now.Entry == nil:
			edit = append(edit, Mutation{Key: key, Value: old.Entry.Value, Clock: old.Entry.Clock})
		case !now.Live() || !bytes.Equal(now.Entry.Value, old.Entry.Value):
			kept++
		}
	}
	return edit, kept
}

// Removed reports whether the list still shows that owner was once a member, and is none now.
func (a *Access) Removed(owner ID) bool {
	return !a.Member(owner) && (a.Retired(owner) || a.Distrusted(owner) || a.entries[keyOf(memberPrefix, owner)].Entry != nil)
}
