package gossipstate

// This file holds the entries of the access list that say what becomes of keys whose writer loses a right.

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	keepPrefix    = AccessPrefix + "keep/"    // followed by a key prefix; the value is keepValues or dropValues
	revokedPrefix = AccessPrefix + "revoked/" // followed by an owner that is not trusted
	droppedPrefix = AccessPrefix + "dropped/" // followed by an owner whose unadopted keys are given up
	compactKey    = AccessPrefix + "compact"  // former members count as retired unless they are listed as revoked
	seenKey       = AccessPrefix + "seen"     // the members of the network before it was private; see NoteLastSeen

	keepValues, dropValues = "keep", "drop"

	// wasOpen is the value of compactKey in a network that began as an open one.
	wasOpen = "open"

	// maxFormer bounds each kind of entry about former members, so that they cannot fill the list. Guess.
	maxFormer = 256
)

// KeepValues returns the mutations that set whether a change of the write rule for prefix keeps the values of writers
// that lose their permission. Commit them with the change. If keep is set, a permitted writer adopts those values;
// otherwise they are hidden.
func (a *Access) KeepValues(prefix string, keep bool) []Mutation {
	value := dropValues
	if keep {
		value = keepValues
	}
	edit := []Mutation{a.put(keepPrefix+prefix, []byte(value))}
	for _, longer := range a.keepPrefixes {
		if ruled, _, _ := a.writers.Rule(longer); longer != prefix && strings.HasPrefix(longer, prefix) && ruled != longer {
			edit = append(edit, a.drop(keepPrefix+longer)) // it belongs to a rule that was removed
		}
	}
	return edit
}

// Honors reports whether a value that author once wrote under a shared key stays valid: author may still write it, was
// retired, or lost the right by a change that keeps values.
func (a *Access) Honors(author ID, key string) bool {
	switch {
	case a.Retired(author):
		return true
	case !a.Member(author):
		return a.entries[compactKey].Live() && !a.Distrusted(author)
	case a.dropsExcluded(author):
		return false
	case a.writers.prefixAllows(author, key): // what a member wrote before it became read-only stays
		return true
	}
	for _, prefix := range slices.Backward(a.keepPrefixes) { // the longest match comes first
		if strings.HasPrefix(key, prefix) {
			return string(a.entries[keepPrefix+prefix].Entry.Value) == keepValues
		}
	}
	return false
}

// Distrust is the part of Revoke that can be added to Retire: the copies that owner keeps for others stay only on
// nodes that have verified them.
func (a *Access) Distrust(owner ID) []Mutation { return a.putFormer(revokedPrefix, owner) }

// Distrusted reports whether Revoke or Distrust applies to owner.
func (a *Access) Distrusted(owner ID) bool { return a.entries[keyOf(revokedPrefix, owner)].Live() }

// DropKeys makes all nodes give up the keys that only owner holds, instead of adopting them. Commit it together with
// Revoke or Retire.
func (a *Access) DropKeys(owner ID) []Mutation { return a.putFormer(droppedPrefix, owner) }

// KeysDropped reports whether DropKeys applies to owner.
func (a *Access) KeysDropped(owner ID) bool { return a.entries[keyOf(droppedPrefix, owner)].Live() }

// Unlist removes the rule of a retired owner; its adopted keys stay.
func (a *Access) Unlist(owner ID) []Mutation {
	edit := a.dropLive(keyOf(retiredPrefix, owner))
	if !a.entries[compactKey].Live() {
		edit = append(edit, a.put(compactKey, nil))
	}
	return edit
}

// KeepOpenKeys makes the members of a non-private network count as retired in the private one that succeeds it, so that their
// shared keys stay. Commit it with the first list.
func (a *Access) KeepOpenKeys() Mutation { return a.put(compactKey, []byte(wasOpen)) }

// WasOpen reports whether KeepOpenKeys applies.
func (a *Access) WasOpen() bool {
	r := a.entries[compactKey]
	return r.Live() && string(r.Entry.Value) == wasOpen
}

// seenRow is a row of the value of seenKey.
type seenRow struct {
	Owner [8]byte // the first bytes of its ID
	At    int64   // unix ms
}

// NoteLastSeen records when each member was last heard before the network became private, by that member's clock. A member that
// is invited later keeps the writes of non-members that had reached it by then. Commit it with KeepOpenKeys.
func (a *Access) NoteLastSeen(seen map[ID]time.Time) Mutation {
	var rows []seenRow
	for id, at := range seen {
		rows = append(rows, seenRow{[8]byte(id[:]), max(0, at.UnixMilli())})
	}
	slices.SortFunc(rows, func(x, y seenRow) int { return cmp.Or(cmp.Compare(y.At, x.At), bytes.Compare(x.Owner[:], y.Owner[:])) })
	value, _ := binary.Append(nil, binary.BigEndian, rows[:min(len(rows), wire.MaxValue/binary.Size(seenRow{}))]) // of a fixed size
	return a.put(seenKey, value)
}

// LastSeen returns the time that NoteLastSeen has recorded for owner, or the zero time.
func (a *Access) LastSeen(owner ID) time.Time {
	r := a.entries[seenKey]
	if !r.Live() {
		return time.Time{}
	}
	rows := make([]seenRow, len(r.Entry.Value)/binary.Size(seenRow{}))
	_, _ = binary.Decode(r.Entry.Value, binary.BigEndian, rows) // the value is long enough
	if i := slices.IndexFunc(rows, func(row seenRow) bool { return row.Owner == [8]byte(owner[:]) }); i >= 0 {
		return time.UnixMilli(rows[i].At)
	}
	return time.Time{}
}

// dropLive removes those of keys that have a value.
func (a *Access) dropLive(keys ...string) (edit []Mutation) {
	for _, key := range keys {
		if a.entries[key].Live() {
			edit = append(edit, a.drop(key))
		}
	}
	return edit
}

// putFormer lists owner under prefix, in place of the oldest entry if there are maxFormer.
func (a *Access) putFormer(prefix string, owner ID) []Mutation {
	return append(a.dropLive(a.oldestFormer(prefix, "")...), a.put(keyOf(prefix, owner), nil))
}

// oldestFormer returns the keys with the given prefix and value that must go before one more is added.
func (a *Access) oldestFormer(prefix, value string) []string {
	var keys []string
	for key, r := range a.entries {
		if r.Live() && strings.HasPrefix(key, prefix) && string(r.Entry.Value) == value {
			keys = append(keys, key)
		}
	}
	slices.SortFunc(keys, func(x, y string) int {
		return cmp.Or(cmp.Compare(a.entries[x].Entry.Written, a.entries[y].Entry.Written), cmp.Compare(x, y))
	})
	return keys[:max(0, len(keys)-maxFormer+1)]
}

// pastUsesKey holds the number of uses of an invite that are no longer listed one by one, in 4 bytes.
func pastUsesKey(invite ID) string { return keyOf(invitePrefix, invite) + ".past" }

func (a *Access) pastUses(invite ID) int {
	if r := a.entries[pastUsesKey(invite)]; r.Live() && len(r.Entry.Value) == 4 {
		return int(binary.BigEndian.Uint32(r.Entry.Value))
	}
	return 0
}

// foldUses replaces the oldest uses by retired ephemeral members with a count. Such a member needs another use to
// return. Nothing is folded before the first Unlist.
func (a *Access) foldUses() (edit []Mutation) {
	if !a.entries[compactKey].Live() {
		return nil
	}
	oldest := a.oldestFormer(invitePrefix, useMayReturn)
	for _, i := range a.Invites() {
		folded := 0
		for _, key := range oldest {
			if strings.HasPrefix(key, usePrefix(i.Key)) {
				folded++
			}
		}
		if folded > 0 {
			count := binary.BigEndian.AppendUint32(nil, uint32(a.pastUses(i.Key)+folded))
			edit = append(edit, a.put(pastUsesKey(i.Key), count))
		}
	}
	return append(edit, a.dropLive(oldest...)...)
}
