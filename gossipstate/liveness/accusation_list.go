// This file decides who gets a place in this node's accusations when more members have failed than the list holds.
//
// A member stays dead without accusers, but a node that has not reached that verdict yet needs a quorum of them. Dead members therefore
// take turns in a full list. The turns must become rare, because every change of the list goes to all members.

package liveness

import "time"

func (t *Table) listIsFull() bool { return len(t.accused) >= MaxAccusations }

// hasRoomForDead reports whether this node may add the dead member m to its accusations now.
func (t *Table) hasRoomForDead(m *member, now time.Time) bool {
	if !t.listIsFull() {
		return true
	}
	return t.isDueForTurn(m, now) && t.evictionFor(m, now) != nil
}

// isDueForTurn reports whether another live member accuses the dead member m, and may be waiting for a quorum. An accusation does not show
// whether its author still waits, so the time between two turns doubles. It is reset for an accuser that has joined or returned.
func (t *Table) isDueForTurn(m *member, now time.Time) bool {
	if m.suspicion == nil {
		return false
	}
	for i := range m.suspicion.entries {
		c := &m.suspicion.entries[i]
		if c.by.status != Alive || !t.isCurrent(m, c) {
			continue
		}
		waited := min(m.accusedAt.Sub(m.since), m.accusedAt.Sub(c.by.since))
		if now.Sub(m.accusedAt) >= waited {
			return true
		}
	}
	return false
}

// evictionFor returns the member whose accusation gives way to one against m, or nil. It is the first in the list that has been dead
// for more than a background period, by when other nodes have usually seen that death. It gives way to another dead member only after its
// own turn has lasted as long. If no dead member gives way, a suspect may: see stalledSuspect.
func (t *Table) evictionFor(m *member, now time.Time) *member {
	for _, owner := range t.accused {
		listed := t.members[owner]
		if listed == nil || listed.status != Dead || now.Sub(listed.since) <= t.period {
			continue
		}
		if m.status != Dead || now.Sub(listed.accusedAt) > t.period {
			return listed
		}
	}
	if m.status == Dead {
		return nil
	}
	return t.stalledSuspect(m, now)
}

// stalledSuspect returns the first suspect in the list that has had no quorum for a background period, and was accused while m was still
// alive. The other nodes may not know that suspect, so it must not block the verdict on a later failure. Two suspects cannot displace
// each other, because only the one that failed later may do so.
func (t *Table) stalledSuspect(m *member, now time.Time) *member {
	for _, owner := range t.accused {
		listed := t.members[owner]
		if listed == nil || listed.status != Suspect {
			continue
		}
		if now.Sub(listed.accusedAt) > t.period && m.heard.After(listed.accusedAt) {
			return listed
		}
	}
	return nil
}

// evictAccusation withdraws an accusation to make room for one against m, and reports whether it could.
func (t *Table) evictAccusation(m *member, now time.Time) bool {
	evicted := t.evictionFor(m, now)
	if evicted == nil {
		return false
	}
	t.withdraw(evicted)
	return true
}
