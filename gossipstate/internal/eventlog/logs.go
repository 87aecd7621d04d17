package eventlog

// This file holds the events that a node has of each author.

import (
	"bytes"
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// Value is one live entry of an author under Prefix. Data is retained and must not be modified.
type Value struct {
	Key  string
	Data []byte
}

// log is what one author has under Prefix. The zero log is empty.
type log struct {
	slots    map[int]*segment // the head and all segments; nil for a malformed value
	segments []*segment       // oldest first and without overlap; the head is the last one if it is beyond the others

	// When an author that lost its store recovers its segments from peers, events appear behind the position of some subscribers.
	recovered   gossipstate.Generation // the oldest generation that last appeared in this way
	recoveredAt uint64                 // Logs.updates at that time
}

// read returns the log that consists of values, and the number of values that have become malformed. It decodes only what has changed.
func (l *log) read(values []Value, now time.Time) (next *log, malformed int) {
	next = &log{slots: make(map[int]*segment, len(values)), recovered: l.recovered, recoveredAt: l.recoveredAt}
	reject := func(slot int) {
		if old, known := l.slots[slot]; old != nil || !known {
			malformed++
		}
		next.slots[slot] = nil
	}
	var all []*segment
	for _, v := range values {
		slot, ok := slotOf(v.Key)
		if !ok {
			continue // reserved for later versions
		}
		if s := l.decode(slot, v.Data, now); s != nil {
			next.slots[slot], all = s, append(all, s)
		} else {
			reject(slot)
		}
	}
	slices.SortFunc(all, func(a, b *segment) int { return cmp.Or(a.after.Compare(b.after), cmp.Compare(b.slot, a.slot)) })
	for _, s := range all {
		switch {
		case s.slot == headSlot:
		case s.after.before(next.last()):
			reject(s.slot)
		default:
			next.segments = append(next.segments, s)
		}
	}
	if head := next.slots[headSlot]; head != nil && next.last().before(head.after) {
		next.segments = append(next.segments, head)
	}
	return next, malformed
}

// decode returns the new content of a slot, or nil if it is malformed. Records that the slot already had keep their arrival time.
func (l *log) decode(slot int, data []byte, now time.Time) *segment {
	old := l.slots[slot]
	if old != nil && bytes.Equal(old.data, data) {
		old.data = data // the state may have moved the value; do not keep the old memory alive
		return old
	}
	s, err := decodeSegment(slot, data)
	if err != nil {
		return nil
	}
	for i := range s.records {
		s.records[i].arrived = now.UnixMilli()
		if old != nil && old.after == s.after && i < len(old.records) {
			s.records[i].arrived = old.records[i].arrived
		}
	}
	return s
}

// last returns the position of the author's newest event, which may have expired.
func (l *log) last() Position {
	if l == nil || len(l.segments) == 0 {
		return Position{}
	}
	return l.segments[len(l.segments)-1].last()
}

// following returns the first segment that ends after p, or nil.
func (l *log) following(p Position) *segment {
	i := sort.Search(len(l.segments), func(i int) bool { return p.before(l.segments[i].last()) })
	if i == len(l.segments) {
		return nil
	}
	return l.segments[i]
}

// holds reports whether the event at p is retained.
func (l *log) holds(p Position) bool {
	if l == nil || p.Seq == 0 {
		return false
	}
	s := l.following(Position{p.Generation, p.Seq - 1})
	return s != nil && s.after.before(p)
}

// disowns reports whether the author started a later generation without knowing of the event at p, because it had lost its store.
func (l *log) disowns(p Position) bool {
	return p.Generation < l.last().Generation && slices.ContainsFunc(l.segments, func(s *segment) bool {
		return p.Generation < s.after.Generation && s.base.before(p)
	})
}

// Logs holds the retained events of all authors on one topic.
type Logs struct {
	authors map[gossipstate.ID]*log
	from    map[gossipstate.ID]bool
	updates uint64 // calls of Update

	traces     map[gossipstate.ID]Trace
	departures int // times that a trace has ended a log
}

// NewLogs returns empty logs. If from is not empty, all other authors are ignored, and causes that name them count as met.
func NewLogs(from ...gossipstate.ID) *Logs {
	l := &Logs{authors: map[gossipstate.ID]*log{}, from: map[gossipstate.ID]bool{}, traces: map[gossipstate.ID]Trace{}}
	for _, author := range from {
		l.from[author] = true
	}
	return l
}

func (l *Logs) ignores(author gossipstate.ID) bool { return len(l.from) > 0 && !l.from[author] }

// Update replaces all values of one author, which must be from one commit. No values mean that the author has departed, which leaves
// only its Trace. A malformed value is read as absent. Update returns the number of keys that have become malformed.
func (l *Logs) Update(author gossipstate.ID, values []Value, now time.Time) (malformed int) {
	defer l.updateTrace(author, l.Last(author), now)
	if len(values) == 0 || l.ignores(author) {
		delete(l.authors, author)
		return 0
	}
	l.updates++
	old := cmp.Or(l.authors[author], &log{})
	next, malformed := old.read(values, now)
	for _, s := range next.segments {
		if s.after.Generation >= old.last().Generation || !l.traces[author].Departed.IsZero() {
			break
		}
		if !old.holds(s.last()) {
			next.recovered, next.recoveredAt = s.after.Generation, l.updates
			break
		}
	}
	l.authors[author] = next
	return malformed
}

// Last returns the position of an author's newest known event, or the zero Position.
func (l *Logs) Last(author gossipstate.ID) Position { return l.authors[author].last() }

// Oldest returns the cursor just before the oldest retained event of every author.
func (l *Logs) Oldest() Cursor {
	positions := map[gossipstate.ID]Position{}
	for author, log := range l.authors {
		if len(log.segments) > 0 {
			positions[author] = log.segments[0].after
		}
	}
	return cursorOf(positions)
}

// Retained returns the number of events that the logs hold after a cursor.
func (l *Logs) Retained(after Cursor) (events int) {
	for author, log := range l.authors {
		p := after.Position(author)
		for _, s := range log.segments {
			switch {
			case p.before(s.after):
				events += len(s.records)
			case p.before(s.last()):
				events += int(s.last().Seq - p.Seq)
			}
		}
	}
	return events
}
