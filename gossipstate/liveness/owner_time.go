// This file estimates the wall clock of each member from its beats, so that readers can expire a member's keys without trusting
// their own clock alone.

package liveness

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// clockReading records that a member's clock showed at least wall at the local time at. The zero value means unknown.
type clockReading struct{ wall, at time.Time }

func (r clockReading) project(now time.Time) time.Time { return r.wall.Add(now.Sub(r.at)) }

// beatDue returns when the beat with the given index is due by the clock of m.
func (m *member) beatDue(index uint32) time.Time {
	return time.UnixMilli(int64(m.digest.BeatT0)).Add(time.Duration(index) * m.digest.BeatInterval)
}

// readClock records that m had sent the beat with the given index by the local time at. Delays only lower a reading, so the
// highest one is kept.
func (m *member) readClock(index uint32, at time.Time) {
	if m.digest.BeatT0 == 0 || m.digest.BeatT0 > maxT0 || index > m.verifier.length {
		return
	}
	wall := m.beatDue(index)
	if m.reading.at.IsZero() || wall.After(m.reading.project(at)) {
		m.reading = clockReading{wall, at}
	}
}

// ClockAt returns a time that the clock of owner had reached at the local time at. It returns at if nothing is known of that clock.
func (t *Table) ClockAt(owner wire.ID, at time.Time) time.Time {
	if m := t.members[owner]; m != nil && owner != t.self && !m.reading.at.IsZero() {
		return m.reading.project(at)
	}
	return at
}

// OwnerTime returns a time that both this node's clock and that of owner have reached.
func (t *Table) OwnerTime(owner wire.ID, now time.Time) time.Time {
	if theirs := t.ClockAt(owner, now); theirs.Before(now) {
		return theirs
	}
	return now
}

// RelayDelay estimates how old the newest beat of owner was at the time that Heard returns. In a large network a beat may wait for a
// background period at each relay. The result is 0 if nothing is known of the owner's clock. It is too high only if a peer has reported
// a false Arrival.Beat.
func (t *Table) RelayDelay(owner wire.ID) time.Duration {
	m := t.members[owner]
	if m == nil || m.reading.at.IsZero() {
		return 0
	}
	newest := min(max(m.verifier.index, m.reportedBeat), m.verifier.length)
	return max(0, m.reading.project(m.heard).Sub(m.beatDue(newest+1)))
}
