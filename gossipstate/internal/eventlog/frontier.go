package eventlog

import (
	"maps"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// Frontier tracks the causal events that a node has delivered, in order to name the causes of its next causal event. The zero Frontier
// is empty.
type Frontier struct {
	latest map[gossipstate.ID]delivered
}

// delivered is an author's latest causal event.
type delivered struct {
	Position
	namedBy ID // an event delivered later that has it as a cause; zero if there is none
}

// Add records a delivery. It ignores gaps, FIFO events, and events that are not their author's latest.
func (f *Frontier) Add(d Delivery) {
	if d.Event == nil || d.Event.Order != Causal || !f.latest[d.At.Author].before(d.At.Position) {
		return
	}
	if f.latest == nil {
		f.latest = map[gossipstate.ID]delivered{}
	}
	for _, cause := range d.Event.Causes {
		if l, ok := f.latest[cause.Author]; ok && l.Position == cause.Position {
			f.latest[cause.Author] = delivered{l.Position, d.At}
		}
	}
	f.latest[d.At.Author] = delivered{Position: d.At.Position}
}

// Trim drops the authors that logs no longer has, once there are too many. Until then they are kept, because an author that returns with
// the same events is not delivered again.
func (f *Frontier) Trim(logs *Logs) {
	if len(f.latest) > maxAuthors {
		maps.DeleteFunc(f.latest, func(author gossipstate.ID, _ delivered) bool { return logs.authors[author] == nil })
	}
}

// Causes returns the causes of the next causal event of self, sorted by author: the latest causal event of every other author, if logs
// retains it and no retained event names it. There may be more than MaxCauses.
func (f *Frontier) Causes(self gossipstate.ID, logs *Logs) []ID {
	var causes []ID
	for author, l := range f.latest {
		if author != self && logs.authors[author].holds(l.Position) && !logs.authors[l.namedBy.Author].holds(l.namedBy.Position) {
			causes = append(causes, ID{author, l.Position})
		}
	}
	slices.SortFunc(causes, byAuthor)
	return causes
}
