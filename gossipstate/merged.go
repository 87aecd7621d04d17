package gossipstate

import (
	"cmp"
	"fmt"
	"strings"
)

// OwnedPrefix is the prefix of owned keys, which belong to their writer and are never merged, on any topic.
const OwnedPrefix = "~/"

// WorkPrefix is the prefix of work keys. Each belongs to the node that writes it.
const WorkPrefix = "work/"

// Shared reports whether key is a shared key on topic: one that several owners may write and that has a merged view.
func Shared(topic, key string) bool {
	return topic != Members && !strings.HasPrefix(key, OwnedPrefix) && !strings.HasPrefix(key, WorkPrefix)
}

// Record is an entry together with its owner. The zero Record means no entry. The entry must not be modified.
type Record struct {
	Owner ID
	Entry *Entry
}

// Live reports whether r is a readable entry, that is, neither absent nor a tombstone.
func (r Record) Live() bool { return r.Entry != nil && !r.Entry.Tombstone }

// beats is the order of the merged view: the higher clock, then the higher owner. An adopted copy ranks with
// the clock and author of its original first, so that it never hides a later write.
func (r Record) beats(other Record) bool {
	if other.Entry == nil || r.Entry == nil {
		return r.Entry != nil
	}
	if len(r.Entry.Ext)+len(other.Entry.Ext) > 0 {
		if c := r.write().CompareOrigin(other.write()); c != 0 {
			return c > 0
		}
	}
	if r.Entry.Clock != other.Entry.Clock {
		return r.Entry.Clock > other.Entry.Clock
	}
	return r.Owner.Compare(other.Owner) > 0
}

// EventKind is the type of an Event.
type EventKind uint8

const (
	// EventPut means that the key has a new value.
	EventPut EventKind = iota + 1
	// EventDelete means that the key's value was removed.
	EventDelete
	// EventLost reports a write conflict: the live entry Old lost to New, whose owner may not have seen it. Either both have the same
	// clock, or Old arrived after New, which has a higher clock. New may be a tombstone. The event does not change what readers see.
	EventLost
)

// String returns "put", "delete" or "lost".
func (k EventKind) String() string {
	names := [...]string{EventPut: "put", EventDelete: "delete", EventLost: "lost"}
	if k < EventPut || int(k) >= len(names) {
		return fmt.Sprintf("EventKind(%d)", uint8(k))
	}
	return names[k]
}

// Event is one change as a reader of the topic sees it: in the merged view for a shared key, or in the owner's entry for an owned key.
type Event struct {
	Kind     EventKind
	Key      string
	Old, New Record // Old is the previous or losing value; for EventDelete, New is the tombstone, if any
}

// change replaces owner's leaf before by next, either of which may be nil, and appends the events that readers see.
func (m *merged) change(events []Event, topic string, owner *ID, before, next *leaf) []Event {
	like := cmp.Or(next, before)
	if like == nil {
		return events // the key was added and removed within one update
	}
	m.expiry.track(*owner, next.content())
	key := like.entry.Key
	shared := Shared(topic, key)
	if shared && next == nil {
		if guard := m.guard; guard != nil {
			guard.NoteDroppedTime(before.record().write().Time())
		}
	}
	if shared && !m.allowed.Allow(*owner, key) {
		m.hidden.swap(before, next)
		return events // the entry is hidden from readers
	}
	if !shared && m.allowed.hidesOwned(topic, *owner, key) {
		return events
	}
	if next == nil {
		defer m.noteLeft(topic, &before.entry) // once it is known what takes its place
	}
	var other *leaf
	if shared {
		other = m.swap(before, next)
		if other != nil || (Record{*owner, &like.entry}).write().Copy {
			m.noteContest(key)
		}
	}
	now := m.expiry.visible(Record{*owner, next.content()})
	if before == nil && other == nil && now.Live() && pinsOf(m).Len() == 0 { // as most are
		return append(events, Event{Kind: EventPut, Key: key, New: now})
	}
	mine := m.expiry.visible(Record{*owner, before.content()})
	if !shared {
		return appendChange(events, key, mine, now)
	}
	rival := m.expiry.visible(other.record())
	old, winner := rival, rival
	if before.record().beats(other.record()) {
		old = mine
	}
	if next.record().beats(other.record()) {
		winner = now
	}
	if loser := lost(old, winner, now); loser.Entry != nil {
		events = append(events, Event{Kind: EventLost, Key: key, Old: loser, New: winner})
	}
	if next == nil && !winner.Live() {
		winner = Record{} // a tombstone that the entry had beaten is not why the key goes
	}
	oldPin, pin := m.hold(key, better(before, other), better(next, other))
	return appendChange(events, key, cmp.Or(m.expiry.visible(oldPin), old), cmp.Or(m.expiry.visible(pin), winner))
}

// refresh replaces the leaf before by next, which has the same contents, in the merged view.
func (m *merged) refresh(topic string, before, next *leaf) {
	if in := m.place(topic, next); in != nil {
		in.swap(before, next)
	}
}

// place returns the index in which l belongs, the visible or the hidden one. It returns nil if l's key is not shared.
func (m *merged) place(topic string, l *leaf) *merged {
	switch {
	case !Shared(topic, l.entry.Key):
		return nil
	case m.allowed.Allow(*l.owner, l.entry.Key):
		return m
	}
	return m.hidden
}

// lost returns the live entry that loses when one owner's entry becomes next and the winner changes from old to winner, if the winner's
// owner may not have seen it. Otherwise it returns the zero Record. An owner that overwrites an entry it has seen uses a higher clock. A
// keeper's copy is not a new write: it does not lose by arriving late, and no entry loses to a copy of itself.
func lost(old, winner, next Record) Record {
	switch {
	case next.Live() && winner.Owner != next.Owner:
		if w := next.write(); !w.Copy && !w.SameOrigin(winner.write()) {
			return next // it came too late, or from the lower of two owners
		}
	case old.Live() && old.Owner != next.Owner && winner.Owner == next.Owner && old.Entry.Clock == winner.Entry.Clock:
		if w := old.write(); w.Clock == winner.write().Clock && w.Author != winner.write().Author {
			return old
		}
	}
	return Record{}
}

func appendChange(events []Event, key string, old, next Record) []Event {
	switch {
	case next.Live() && old.Live() && old.Owner != next.Owner && old.Entry.Clock == next.Entry.Clock && old.write().SameValue(next.write()):
		// only the owner has changed
	case next.Live() && (!old.Live() || old.Owner != next.Owner || !sameEntry(old.Entry, next.Entry)):
		if !old.Live() {
			old = Record{}
		}
		return append(events, Event{Kind: EventPut, Key: key, Old: old, New: next})
	case !next.Live() && old.Live():
		return append(events, Event{Kind: EventDelete, Key: key, Old: old, New: next})
	}
	return events
}

// Get returns the winning entry of a shared key, which may be a tombstone, or the zero Record if no owner has an entry. Use GetOwned for
// an owned key.
func (s *State) Get(key string) Record {
	if pin, pinned := pinsOf(&s.merged).Get(key); pinned {
		return pin
	}
	return s.merged.winner(key)
}

// Writers returns the entries of all owners for a shared key, including tombstones, in no particular order.
func (s *State) Writers(key string) []Record { return s.merged.writers(key) }

// GetOwned returns owner's entry for key, which may be a tombstone, or the zero Record if there is none.
func (s *State) GetOwned(owner ID, key string) Record {
	e := s.owners[owner].get(key)
	if e == nil {
		return Record{}
	}
	return Record{owner, e}
}
