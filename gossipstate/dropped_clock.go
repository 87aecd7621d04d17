package gossipstate

// This file keeps the version of a key from starting again after its tombstone has been dropped. One number stands for all such
// shared keys of a topic, and a created key starts above it. Owned keys have a number of their own: they do not compete, and a busy
// one must not let a created shared key beat the concurrent writes of other nodes.

// maxDroppedClock is the highest clock that counts. An owner chooses its clocks freely, and could otherwise exhaust those of all
// new keys. The limit leaves each key 2^52 writes whose versions JavaScript can represent exactly.
const maxDroppedClock Clock = 1 << 52

// droppedClocks are the highest clocks that have left a topic without a successor, normally with a dropped tombstone.
type droppedClocks struct{ shared, owned Clock }

func (d *droppedClocks) raise(to droppedClocks) {
	d.shared, d.owned = max(d.shared, to.shared), max(d.owned, to.owned)
}

// DroppedClock returns the highest clock of a shared key that has left the topic without a successor, normally with a dropped
// tombstone. A key that Prepare creates starts above it. It is 0 on a topic that has dropped nothing, and on Members.
func (s *State) DroppedClock() Clock { return s.merged.dropped.shared }

// DroppedOwnedClock is like DroppedClock for the keys under OwnedPrefix, and applies only to those. Internal keys are left out.
func (s *State) DroppedOwnedClock() Clock { return s.merged.dropped.owned }

// RaiseDroppedClock takes the DroppedClock of a peer or of an earlier process. It ignores a value above 2^52.
func (s *State) RaiseDroppedClock(clock Clock) {
	if clock <= maxDroppedClock && s.cfg.Domain.Topic != Members {
		s.merged.dropped.raise(droppedClocks{shared: clock})
	}
}

// RaiseDroppedOwnedClock is like RaiseDroppedClock, for DroppedOwnedClock.
func (s *State) RaiseDroppedOwnedClock(clock Clock) {
	if clock <= maxDroppedClock && s.cfg.Domain.Topic != Members {
		s.merged.dropped.raise(droppedClocks{owned: clock})
	}
}

// DroppedClock returns the State's DroppedClock after the change. Store it before the change.
func (p *Pending) DroppedClock() Clock { return p.dropped.shared }

// DroppedOwnedClock is like DroppedClock, for the State's DroppedOwnedClock.
func (p *Pending) DroppedOwnedClock() Clock { return p.dropped.owned }

// keepsCounting reports whether a dropped clock applies to key.
func keepsCounting(topic, key string) bool { return topic != Members && !Internal(key) }

// createdAbove returns the clock that a new value of key must exceed. An owned key also exceeds the number for shared keys, in which
// release 0.6 has counted both kinds.
func (s *State) createdAbove(key string) Clock {
	if Shared(s.cfg.Domain.Topic, key) {
		return s.DroppedClock()
	}
	return max(s.DroppedClock(), s.DroppedOwnedClock())
}

// noteLeft raises the dropped clocks for an entry that has left the state. A tombstone that takes its place, such as an
// adopted copy, raises them only when it goes too.
func (m *merged) noteLeft(topic string, e *Entry) {
	if next := m.winner(e.Key); next.Entry == nil || next.Entry.Clock < e.Clock {
		m.dropped.raise(m.droppedWith(topic, e))
	}
}

// droppedWith returns what the dropped clocks must reach when e leaves the state.
func (m *merged) droppedWith(topic string, e *Entry) droppedClocks {
	switch {
	case e.Clock > maxDroppedClock, !keepsCounting(topic, e.Key):
		return droppedClocks{}
	case !Shared(topic, e.Key):
		return droppedClocks{owned: e.Clock}
	case e.Clock <= m.dropped.shared:
		return droppedClocks{}
	}
	if pin, pinned := pinsOf(m).Get(e.Key); pinned && pin.Live() && pin.Entry.Clock >= e.Clock {
		return droppedClocks{}
	}
	if winner := m.winner(e.Key); winner.Live() && winner.Entry.Clock >= e.Clock {
		return droppedClocks{} // the key counts on from that value
	}
	return droppedClocks{shared: e.Clock}
}
