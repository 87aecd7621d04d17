package eventlog

import (
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// CauseTimeout is how long after its arrival an event waits for a cause that the node does not hold. A guess: anti-entropy repairs a
// loss within seconds.
const CauseTimeout = 30 * time.Second

// Sequencer puts the events of Logs into delivery order for one subscriber. It stores only a position per author, so a subscriber that
// falls behind costs no memory; it gets gaps for the events that the logs have dropped.
type Sequencer struct {
	logs      *Logs
	positions map[gossipstate.ID]Position
	updates   uint64 // Logs.updates at the last call of Next
}

// NewSequencer returns a sequencer for the events of logs that follow after.
func NewSequencer(logs *Logs, after Cursor) *Sequencer {
	s := &Sequencer{logs: logs, positions: map[gossipstate.ID]Position{}, updates: logs.updates}
	for _, id := range after.ids {
		s.positions[id.Author] = id.Position
	}
	s.trim()
	return s
}

// Cursor returns the position after all deliveries that Next has returned.
func (s *Sequencer) Cursor() Cursor { return cursorOf(s.positions) }

// candidate is the next event of one author.
type candidate struct {
	*Event
	deadline time.Time // when it stops waiting for causes that are not held
}

// Next returns the deliveries that are possible now, with at most limit events. Concurrent events are ordered by their authors' clocks.
//
// If Next returns no deliveries, call it again after the next Logs.Update, or at retry if that is not zero.
func (s *Sequencer) Next(now time.Time, limit int) (out []Delivery, retry time.Time) {
	var waiting []candidate
	for _, author := range s.behind() {
		if log, p := s.logs.authors[author], s.positions[author]; log.recoveredAt > s.updates && log.recovered < p.Generation {
			out = append(out, Delivery{At: ID{author, p}})
		}
		out, waiting = s.load(author, out, waiting)
	}
	s.updates = s.logs.updates
	for ; limit > 0; limit-- {
		i := s.firstReady(waiting, now)
		if i < 0 {
			if i, retry = s.breakCycle(waiting, now); i < 0 {
				break
			}
		}
		e := waiting[i].Event
		e.Missing = s.missing(e)
		s.positions[e.ID.Author] = e.ID.Position
		out, waiting = s.load(e.ID.Author, append(out, Delivery{At: e.ID, Event: e}), slices.Delete(waiting, i, i+1))
	}
	s.trim()
	return out, retry
}

// trim drops the positions of authors that are gone, once there are too many.
func (s *Sequencer) trim() {
	if len(s.positions) > maxAuthors {
		maps.DeleteFunc(s.positions, func(author gossipstate.ID, _ Position) bool { return s.logs.authors[author] == nil })
	}
}

// behind returns the authors for which there may be something to deliver, sorted.
func (s *Sequencer) behind() []gossipstate.ID {
	var authors []gossipstate.ID
	for author, log := range s.logs.authors {
		if s.positions[author].before(log.last()) || log.recoveredAt > s.updates {
			authors = append(authors, author)
		}
	}
	slices.SortFunc(authors, gossipstate.ID.Compare)
	return authors
}

// load adds the author's next event to waiting. If events before it are no longer retained, it skips them and adds a gap to out.
func (s *Sequencer) load(author gossipstate.ID, out []Delivery, waiting []candidate) ([]Delivery, []candidate) {
	p := s.positions[author]
	seg := s.logs.authors[author].following(p)
	if seg == nil {
		return out, waiting
	}
	if p.before(seg.after) {
		if s.logs.lostBetween(author, p, seg.after) {
			out = append(out, Delivery{At: ID{author, seg.after}})
		} else if gap, missed := gapBefore(seg.header, p); missed {
			out = append(out, Delivery{At: ID{author, seg.after}, Gap: gap})
		}
		p, s.positions[author] = seg.after, seg.after
	}
	if len(seg.records) == 0 {
		return out, waiting
	}
	i := int(p.Seq - seg.after.Seq)
	return out, append(waiting, candidate{seg.event(author, i), time.UnixMilli(seg.records[i].arrived).Add(CauseTimeout)})
}

// continues reports whether the sequence numbers of h carry on from the earlier position p.
func (h header) continues(p Position) bool {
	return p.Generation == 0 || p.Generation == h.after.Generation || p.Generation == h.base.Generation && p.Seq <= h.base.Seq
}

// gapBefore returns what lies between p and a later segment, and false if the segment directly follows p.
func gapBefore(h header, p Position) (Gap, bool) {
	if !h.continues(p) {
		return Gap{}, true
	}
	return Gap{p.Seq + 1, h.after.Seq}, p.Seq < h.after.Seq
}

func (s *Sequencer) met(cause ID) bool {
	return !s.positions[cause.Author].before(cause.Position) || s.logs.ignores(cause.Author)
}

// held reports whether the logs will yield the cause, or a gap that covers it, once its author's earlier events are delivered.
func (s *Sequencer) held(cause ID) bool { return !s.logs.Last(cause.Author).before(cause.Position) }

// firstReady returns the index of the oldest candidate that can be delivered, or -1.
func (s *Sequencer) firstReady(waiting []candidate, now time.Time) int {
	best := -1
	for i, c := range waiting {
		if best >= 0 && !c.Time.Before(waiting[best].Time) {
			continue
		}
		blocks := func(cause ID) bool { return !s.met(cause) && (now.Before(c.deadline) || s.held(cause)) }
		if !slices.ContainsFunc(c.Causes, blocks) {
			best = i
		}
	}
	return best
}

// breakCycle is called when no candidate is ready. Honest authors cannot create a cycle of causes, but if there is one, breakCycle
// returns the index of its smallest ID once that candidate's deadline has passed. Otherwise it returns -1 and the next deadline.
func (s *Sequencer) breakCycle(waiting []candidate, now time.Time) (index int, retry time.Time) {
	byAuthor := make(map[gossipstate.ID]int, len(waiting))
	for i, c := range waiting {
		byAuthor[c.ID.Author] = i
		if now.Before(c.deadline) && (retry.IsZero() || c.deadline.Before(retry)) {
			retry = c.deadline
		}
	}
	waitsFor := func(i int) int {
		for _, cause := range waiting[i].Causes {
			if !s.met(cause) && s.held(cause) {
				return byAuthor[cause.Author]
			}
		}
		return -1
	}
	walk := make([]int, len(waiting)) // the number of the walk that visited each candidate
	for start := range waiting {
		i := start
		for ; i >= 0 && walk[i] == 0; i = waitsFor(i) {
			walk[i] = start + 1
		}
		if i < 0 || walk[i] != start+1 {
			continue
		}
		smallest := i
		for j := waitsFor(i); j != i; j = waitsFor(j) {
			if waiting[j].ID.Author.Compare(waiting[smallest].ID.Author) < 0 {
				smallest = j
			}
		}
		if !now.Before(waiting[smallest].deadline) {
			return smallest, time.Time{}
		}
	}
	return -1, retry
}

// missing returns the causes of e that were not delivered, or that the position may have passed without a gap.
func (s *Sequencer) missing(e *Event) []ID {
	var ids []ID
	for _, cause := range e.Causes {
		if !s.met(cause) || s.logs.authors[cause.Author].disowns(cause.Position) {
			ids = append(ids, cause)
		}
	}
	return ids
}
