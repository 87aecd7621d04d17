package gossipstate

import "maps"

// With returns the list as it will be once edit is committed. edit must not appoint or remove an authority.
func (a *Access) With(edit []Mutation) *Access {
	next := &Access{ranks: a.ranks, held: a.held, entries: maps.Clone(a.entries)}
	for _, m := range edit {
		next.entries[m.Key] = Record{Entry: &Entry{Key: m.Key, Value: m.Value, Clock: m.Clock, Tombstone: m.Delete}}
	}
	next.readEntries()
	return next
}
