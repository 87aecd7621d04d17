package history

// This file reads the entries of a journal, and finds the gaps that no frame describes.

import (
	"context"
	"time"
)

// scan is one pass over the files of a journal. It needs no lock: it ignores what is appended meanwhile, and a segment that is trimmed
// meanwhile becomes a gap.
type scan struct {
	dir    string
	end    end // of the journal when the scan began
	prefix string
	after  Position
	visit  func(Entry) bool

	read    end // the latest frame that was read
	stopped bool
}

// run visits, oldest first, all gaps and the changes under the prefix, until visit returns false. The error is that of ctx.
func (s *scan) run(ctx context.Context) error {
	segments, _ := listSegments(s.dir) // what cannot be read is a gap
	for len(segments) > 1 && segments[1].first <= s.after.Frame {
		segments = segments[1:]
	}
	for _, segment := range segments {
		if s.stopped || ctx.Err() != nil {
			return ctx.Err()
		}
		_ = segment.read(s.dir, s.takeFrame) // likewise
	}
	if s.read.number < s.end.number {
		s.emit(Entry{Position: Position{Frame: s.end.number + 1}, Gap: s.hole(Lost, s.end.time)})
	}
	return nil
}

// hole returns the gap of the missing frames after those that were read. until is the time of the last one.
func (s *scan) hole(reason Reason, until int64) *Gap {
	return &Gap{From: timeOf(s.read.time), To: time.UnixMilli(until + 1), Reason: reason}
}

func (s *scan) takeFrame(f *frame) bool {
	if f.number <= s.read.number || f.number > s.end.number {
		return false
	}
	at := Position{Frame: f.number}
	next := func() Position { at.Index++; return at }
	switch {
	case f.number == s.read.number+1:
	case f.previous == 0: // the journal has begun again, and f says so
	case s.read.number == 0:
		s.emit(Entry{Position: at, Gap: s.hole(Trimmed, f.previous)})
	default:
		s.emit(Entry{Position: at, Gap: s.hole(Lost, f.previous)})
	}
	latest := timeOf(f.previous)
	checkClock := func(now time.Time) {
		if position := next(); now.Before(latest) {
			s.emit(Entry{Position: position, Gap: &Gap{From: now, To: latest, Reason: ClockStep}})
		}
		latest = now
	}
	err := f.eachChange(s.prefix, func(now time.Time, c *Change) bool {
		checkClock(now)
		if position := next(); c != nil {
			s.emit(Entry{Position: position, Change: c})
		}
		return !s.stopped
	})
	if err != nil {
		return false
	}
	checkClock(timeOf(f.time))
	if f.gap.Reason != "" {
		s.emit(Entry{Position: next(), Gap: &f.gap})
	}
	s.read = end{f.number, f.time}
	return !s.stopped
}

func (s *scan) emit(e Entry) {
	if !s.stopped && e.Position.after(s.after) {
		s.stopped = !s.visit(e)
	}
}
