package eventlog

// This file handles an author that was reverted while it ran, and has given the same positions to other events. Subscribers that
// have read the lost events would skip the new ones, so those are sent again under new positions.

import (
	"bytes"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// record returns the encoding of record i.
func (s *segment) record(i int) []byte { return s.data[s.records[i].start:s.records[i].end] }

// hasUsed reports whether b has given the position p to an event.
func (b Branch) hasUsed(p Position) bool {
	reaches := func(last Position) bool { return last.Generation == p.Generation && last.Seq >= p.Seq }
	return slices.ContainsFunc(append([]storedSegment{*b.head}, b.segments...), func(s storedSegment) bool {
		return reaches(s.last()) || reaches(s.base)
	})
}

// hasOther reports whether b has given the position p to another event than record, which has not expired.
func (b Branch) hasOther(p Position, record []byte) bool {
	hasLater := false
	for _, s := range b.segments {
		if s.after.before(p) && !s.last().before(p) {
			return !bytes.Equal(s.record(int(p.Seq-s.after.Seq-1)), record)
		}
		hasLater = hasLater || p.before(s.last())
	}
	return b.hasUsed(p) && !hasLater // its event has expired; with a later one, it may only have left the window
}

// forkFrom returns the first position that b and lost have given to different events.
func (b Branch) forkFrom(lost Branch) (first Position, forked bool) {
	for _, s := range b.segments {
		for i := range s.records {
			p := Position{s.after.Generation, s.after.Seq + uint64(i) + 1}
			if (!forked || p.before(first)) && lost.hasOther(p, s.record(i)) {
				first, forked = p, true
			}
		}
	}
	return first, forked
}

// split divides the segments of b into those that stay valid, and those that have events of the forked generation from first on.
// The latter are sorted by position.
func (b Branch) split(first Position) (valid, forked []storedSegment) {
	for _, s := range b.segments {
		if s.after.Generation == first.Generation && !s.last().before(first) {
			forked = append(forked, s)
		} else {
			valid = append(valid, s)
		}
	}
	slices.SortFunc(forked, func(x, y storedSegment) int { return x.after.Compare(y.after) })
	return valid, forked
}

// renumber returns the events of forked from first on as segments that follow head, and the head after them.
func renumber(forked []storedSegment, first Position, head header) (again []storedSegment, next header) {
	for _, s := range forked {
		data := head.encode()
		for i := range s.records {
			if s.after.Seq+uint64(i)+1 >= first.Seq {
				data = appendBytes(data, segmentRecord, s.record(i))
			}
		}
		if renumbered, err := decodeSegment(0, data); err == nil { // otherwise the gap reports its events
			again, head.after = append(again, storedSegment{renumbered, s.entry}), renumbered.last()
		}
	}
	return again, head
}

// repairFork is Repair for branches that differ from the position first on. head continues neither.
func (b Branch) repairFork(ours, lost Branch, first Position, head header) []gossipstate.Mutation {
	valid, forked := ours.split(first)
	again, head := renumber(forked, first, head)
	var freed []int
	b.segments = slices.DeleteFunc(slices.Clone(b.segments), func(s storedSegment) bool {
		isForked := slices.ContainsFunc(forked, func(f storedSegment) bool { return bytes.Equal(f.data, s.data) })
		if isForked {
			freed = append(freed, s.slot)
		}
		return isForked
	})
	moved := b.place(slices.Concat(valid, lost.segments, again))
	for _, slot := range freed {
		if !slices.ContainsFunc(moved, func(m gossipstate.Mutation) bool { return m.Key == keyOf(slot) }) {
			moved = append(moved, gossipstate.Mutation{Key: keyOf(slot), Delete: true})
		}
	}
	return append([]gossipstate.Mutation{{Key: Prefix, Value: head.encode()}}, moved...)
}
