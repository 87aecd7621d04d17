package eventlog

import (
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

const (
	// segmentFill is the size in bytes at which a segment is closed. A rumor repeats that much of its owner's earlier writes anyway, so
	// rewriting the open segment adds little traffic.
	segmentFill = 1 << 10
	// maxWindow bounds the bytes of an author's segments, at a quarter of its quota.
	maxWindow = 256 << 10
	// maxCommit bounds the bytes of the records in one commit, so that it fits into a rumor.
	maxCommit = 32 << 10
	// minAge is how long a segment is kept even if the window is full. A guess: it leaves time for a few attempts at repair.
	minAge = 5 * time.Second
)

// Writer computes the mutations that append events to an author's own keys. Use one Writer per process and topic.
type Writer struct {
	retention time.Duration
	log       *log
	newest    header // of the last commit; it keeps IDs unique if a recovery replaces the stored head with an older one
}

// NewWriter returns a writer whose events expire after retention, or at most a quarter later.
func NewWriter(retention time.Duration) *Writer { return &Writer{retention: retention, log: &log{}} }

// Commit is the result of Writer.Append.
type Commit struct {
	Mutations []gossipstate.Mutation // to be written atomically; the last one is the head
	Positions []Position             // of the messages that the mutations hold, which are the first ones given
	// Retry is set if there are no mutations because the window is full. It is the time at which the oldest segment can be dropped.
	Retry time.Time

	head header
}

// Append returns a commit with as many of the messages as fit. own is what the author has under Prefix now, and generation is its
// present generation. The messages must pass Message.Check. causes is the result of Frontier.Causes, and must not exceed MaxCauses if a
// message is causal. Call Committed once the mutations are written.
func (w *Writer) Append(own []Value, generation gossipstate.Generation, messages []Message, causes []ID, now time.Time) Commit {
	w.log, _ = w.log.read(own, now)
	c := Commit{head: w.head(generation)}
	win := w.window(c.head, now)
	size := 0
	for i := range messages {
		var named []ID
		if messages[i].Order == Causal {
			named, causes = causes, nil // the later messages follow this one anyway
		}
		record := appendRecord(nil, &messages[i], now, named)
		if size += len(record); size > maxCommit {
			break
		}
		if retry, ok := win.add(c.head, record, now); !ok {
			if i == 0 {
				return Commit{Retry: retry}
			}
			break
		}
		c.head.after.Seq++
		c.Positions = append(c.Positions, c.head.after)
	}
	if len(c.Positions) > 0 {
		c.Mutations = append(win.mutations(now.Add(w.retention)), gossipstate.Mutation{Key: Prefix, Value: c.head.encode()})
	}
	return c
}

// Committed records that the mutations of c were written.
func (w *Writer) Committed(c Commit) {
	if w.newest.after.before(c.head.after) {
		w.newest = c.head
	}
}

// head returns the header of a segment that starts with the next event.
func (w *Writer) head(generation gossipstate.Generation) header {
	h := w.newest
	if last := w.log.last(); h.after.before(last) {
		h = header{after: last, base: w.log.segments[len(w.log.segments)-1].base}
	}
	if h.after.Generation < generation {
		h = header{after: Position{generation, h.after.Seq}, base: h.after}
	}
	return h
}

// window is the author's segments while a commit is prepared.
type window struct {
	segments []draft // oldest first
	open     bool    // the last segment may take the next record
	size     int
	changed  map[int][]byte // by slot; nil deletes it
}

type draft struct {
	slot    int
	data    []byte
	records int
	stored  *segment // nil if this commit changes it
}

func (w *Writer) window(next header, now time.Time) *window {
	win := &window{changed: map[int][]byte{}}
	for _, s := range w.log.segments {
		if s.slot == headSlot {
			continue
		}
		win.segments = append(win.segments, draft{s.slot, s.data, len(s.records), s})
		win.size += len(s.data)
		// Appending postpones the expiry of the whole segment, so a segment is closed when its first record gets old.
		win.open = s.last() == next.after && now.Sub(s.event(gossipstate.ID{}, 0).Time) < w.retention/4
	}
	return win
}

// add appends a record to the open segment, or to a new one with the given header. If that would drop a segment younger than minAge, it
// changes nothing and returns the time to try again.
func (w *window) add(h header, record []byte, now time.Time) (retry time.Time, ok bool) {
	target, kept, size := draft{slot: -1, data: h.encode()}, w.segments, w.size
	if n := len(kept) - 1; w.open && len(kept[n].data) < segmentFill && kept[n].records < maxRecords {
		target, kept, size = kept[n], kept[:n], size-len(kept[n].data)
	}
	target.data, target.records, target.stored = slices.Concat(target.data, record), target.records+1, nil
	size += len(target.data)
	drop := 0
	for ; size > maxWindow || len(kept)-drop >= maxSegments; drop++ {
		if age := kept[drop].age(now); age < minAge {
			return now.Add(minAge - age), false
		}
		size -= len(kept[drop].data)
	}
	for _, d := range kept[:drop] {
		w.changed[d.slot] = nil
	}
	if kept = kept[drop:]; target.slot < 0 {
		target.slot = w.freeSlot(kept)
	}
	w.segments, w.size, w.open = append(kept, target), size, true
	w.changed[target.slot] = target.data
	return time.Time{}, true
}

// age returns the time since the segment's newest record. A record from the future counts as old, so that setting the clock back does
// not block the author.
func (d *draft) age(now time.Time) time.Duration {
	if d.stored == nil {
		return 0
	}
	if age := now.Sub(d.stored.event(gossipstate.ID{}, d.records-1).Time); age >= 0 {
		return age
	}
	return minAge
}

// freeSlot returns the slot for a new segment: one that this commit would otherwise delete, or else the lowest that is unused.
func (w *window) freeSlot(kept []draft) int {
	for _, slot := range slices.Sorted(maps.Keys(w.changed)) {
		if w.changed[slot] == nil {
			return slot
		}
	}
	var used [maxSegments]bool
	for _, d := range kept {
		used[d.slot] = true
	}
	return slices.Index(used[:], false)
}

func (w *window) mutations(expires time.Time) []gossipstate.Mutation {
	var all []gossipstate.Mutation
	for _, slot := range slices.Sorted(maps.Keys(w.changed)) {
		m := gossipstate.Mutation{Key: keyOf(slot), Value: w.changed[slot], Expires: uint64(expires.UnixMilli())}
		if m.Value == nil {
			m = gossipstate.Mutation{Key: m.Key, Delete: true}
		}
		all = append(all, m)
	}
	return all
}
