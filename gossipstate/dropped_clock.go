package gossipstate

// This file keeps the version of a key from starting again after its tombstone has been dropped. One number stands for all such
// keys of a topic, and a created key starts above it.

// maxDroppedClock is the highest clock that counts. An owner chooses its clocks freely, and could otherwise exhaust those of all
// new keys. The limit leaves each key 2^52 writes whose versions JavaScript can represent exactly.
const maxDroppedClock Clock = 1 << 52

// DroppedClock returns the highest clock that has left the topic without a successor, normally with a dropped tombstone. A key
// that Prepare creates starts above it. It is 0 on a topic that has dropped nothing, and on Members. Internal keys are left out.
func (s *State) DroppedClock() Clock { return s.merged.droppedClock }

// RaiseDroppedClock takes the DroppedClock of a peer or of an earlier process. It ignores a value above 2^52.
func (s *State) RaiseDroppedClock(clock Clock) {
	if clock <= maxDroppedClock && s.cfg.Domain.Topic != Members {
		s.merged.droppedClock = max(s.merged.droppedClock, clock)
	}
}

// DroppedClock returns the State's DroppedClock after the change. Store it before the change.
func (p *Pending) DroppedClock() Clock { return p.droppedClock }

// keepsCounting reports whether DroppedClock applies to key.
func keepsCounting(topic, key string) bool { return topic != Members && !Internal(key) }

// droppedClockWithout returns what the dropped clock becomes when e leaves the state.
func (m *merged) droppedClockWithout(topic string, e *Entry) Clock {
	if e.Clock <= m.droppedClock || e.Clock > maxDroppedClock || !keepsCounting(topic, e.Key) {
		return m.droppedClock
	}
	if pin, pinned := pinsOf(m).Get(e.Key); pinned && pin.Live() && pin.Entry.Clock >= e.Clock {
		return m.droppedClock
	}
	if winner := m.winner(e.Key); winner.Live() && winner.Entry.Clock >= e.Clock {
		return m.droppedClock // the key counts on from that value
	}
	return e.Clock
}
