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
	var notes []Mutation
	for _, key := range slices.Sorted(maps.Keys(saved.entries)) {
		switch old, now := saved.entries[key], a.entries[key]; {
		case !old.Live(), strings.HasPrefix(key, invitePrefix):
		case isNote(key):
			if now.Entry == nil {
				notes = append(notes, Mutation{Key: key, Value: old.Entry.Value, Clock: old.Entry.Clock})
			}
		case now.Entry == nil:
			edit = append(edit, Mutation{Key: key, Value: old.Entry.Value, Clock: old.Entry.Clock})
		case !now.Live() || !bytes.Equal(now.Entry.Value, old.Entry.Value):
			kept++
		}
	}
	if len(edit) == 0 {
		return nil, kept
	}
	return append(edit, notes...), kept
}

// isNote reports whether key is an entry that grants nothing. Those are restored only together with a rule.
func isNote(key string) bool {
	return strings.HasPrefix(key, namePrefix) || strings.HasPrefix(key, logPrefix)
}

// Removed reports whether the list still shows that owner was once a member, and is none now.
func (a *Access) Removed(owner ID) bool {
	return !a.Member(owner) && (a.Retired(owner) || a.Distrusted(owner) || a.entries[keyOf(memberPrefix, owner)].Entry != nil)
}
