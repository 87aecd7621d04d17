// This file handles the members whose accusations do not count.

package liveness

import (
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// reportedFor is how long the accusation of a read-only member is a reason to probe. Guess: enough for a few probes.
const reportedFor = 10 * time.Second

// report is the accusation of a read-only member. It may be the only sign of a failure, if all neighbours of the accused
// are read-only, so the monitors verify it with a probe of their own.
type report struct {
	last  Proof
	until time.Time
}

// SetReadOnly names the owners that may not accuse. They are not counted for a quorum, and their accusations are
// removed. This node's own accusations always count in its own table.
func (t *Table) SetReadOnly(owners []wire.ID, now time.Time) (all []Transition) {
	next := map[wire.ID]bool{}
	for _, owner := range owners {
		if owner != t.self {
			next[owner] = true
		}
	}
	if maps.Equal(next, t.readOnly) {
		return nil
	}
	for _, m := range t.order {
		if next[m.owner] != t.readOnly[m.owner] {
			all = append(all, t.Accuses(m.owner, nil, now)...)
		}
	}
	t.readOnly = next
	return all
}

// noteReports records the new accusations in the list of the read-only member by.
func (t *Table) noteReports(by *member, list []Accusation, now time.Time) {
	for _, a := range list {
		m := t.members[a.Owner]
		if m == nil || m == by || slices.Contains(by.accuses, a) {
			continue
		}
		m.report = &report{a.Last, now.Add(reportedFor)}
		t.timers.advance(m, now)
	}
	by.accuses = slices.Clone(list)
}

// isReported reports whether a read-only member has recently accused m, and nothing has refuted that.
func (t *Table) isReported(m *member) bool {
	return m.report != nil && t.last.Before(m.report.until) && m.proof().Compare(m.report.last) <= 0
}

// countReadOnly counts the live members other than m whose accusations do not count.
func (t *Table) countReadOnly(m *member) (n int) {
	for owner := range t.readOnly {
		if other := t.members[owner]; other != nil && other != m && other.status == Alive && !other.unlisted {
			n++
		}
	}
	return n
}
