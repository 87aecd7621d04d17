package eventlog

// This file holds what a node remembers of an author's events after their keys have disappeared.

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// maxDeparted is the number of departed authors that are remembered. Each takes 48 bytes in every cursor. A guess.
const maxDeparted = 1024

// Trace records how far an author's events are known to reach. A subscriber that has not read that far gets a gap if the events
// disappear.
type Trace struct {
	ID            // the newest known event
	Lost Position // the newest known event that the author's later numbering omits, because it lost its store; zero if none
	// Departed is when the author's keys disappeared, because it was forgotten or lost its access. While it is zero, events up to ID
	// that the logs lack are expected to arrive.
	Departed time.Time
}

// Traces returns the traces of all authors: the departed ones first, the most recent of them at the front.
func (l *Logs) Traces() []Trace {
	return slices.SortedFunc(maps.Values(l.traces), func(a, b Trace) int {
		return cmp.Or(b.Departed.Compare(a.Departed), byAuthor(a.ID, b.ID))
	})
}

// Recall adds what an earlier process or another node knows of an author.
func (l *Logs) Recall(t Trace) {
	known, ok := l.traces[t.Author]
	if l.ignores(t.Author) || t.Generation == 0 || t.Seq >= maxSeq || !ok && len(l.traces) >= maxAuthors {
		return
	}
	l.traces[t.Author] = Trace{
		ID: ID{t.Author, latest(t.Position, known.Position)}, Lost: latest(t.Lost, known.Lost), Departed: cmp.Or(known.Departed, t.Departed),
	}
	l.applyTrace(t.Author)
}

func latest(p, q Position) Position {
	if p.before(q) {
		return q
	}
	return p
}

// updateTrace records that the log of author has been replaced. had is the end of the previous one.
func (l *Logs) updateTrace(author gossipstate.ID, had Position, now time.Time) {
	t, log := l.traces[author], l.authors[author]
	switch last := log.last(); {
	case last == Position{} && had == Position{}:
		return
	case last == Position{}:
		t.Departed = cmp.Or(t.Departed, now)
	case !last.before(t.Position):
		if log.disowns(t.Position) {
			t.Lost = t.Position
		}
		t.ID, t.Departed = ID{author, last}, time.Time{}
	}
	l.traces[author] = t
	l.applyTrace(author)
}

// applyTrace ends the log of a departed author with a head at its newest known event.
func (l *Logs) applyTrace(author gossipstate.ID) {
	t := l.traces[author]
	if t.Departed.IsZero() || !l.Last(author).before(t.Position) {
		return
	}
	log := cmp.Or(l.authors[author], &log{})
	log.segments = slices.DeleteFunc(log.segments, func(s *segment) bool { return s.slot == headSlot })
	log.segments = append(log.segments, &segment{after: t.Position, slot: headSlot})
	l.authors[author] = log
	if l.departures++; l.departures%(maxDeparted/8) == 0 { // sorting is too slow for every departure
		l.dropOldTraces()
	}
}

// dropOldTraces keeps the maxDeparted most recent departures.
func (l *Logs) dropOldTraces() {
	for i, t := range l.Traces() {
		if i >= maxDeparted && !t.Departed.IsZero() && len(l.authors[t.Author].slots) == 0 {
			delete(l.traces, t.Author)
			delete(l.authors, t.Author)
		}
	}
}

// lostBetween reports whether author is known to have lost an event after from and before to.
func (l *Logs) lostBetween(author gossipstate.ID, from, to Position) bool {
	lost := l.traces[author].Lost
	return from.before(lost) && lost.before(to)
}
