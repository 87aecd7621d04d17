package sim

// This file notices when a history comes near the exception "Away too long" of docs/guarantees.md.

import (
	"slices"
	"time"
)

const (
	caveatLongAbsence   = "an absence, a partition or a snapshot's age exceeded tombstone_ttl"
	caveatRestoredAlone = "a restored node ran alone for keep_after, and the quota may have dropped tombstones"
)

// absences excuses nothing. The checker assumes that no node is away too long, and removing a start or a heal from a
// history can break that assumption. So a run reports caveats, and the shrinker never adds one.
type absences struct {
	inTouch map[*node]time.Duration // when the node's disk last belonged to a running member of a whole network
	alone   map[*node]time.Duration // how long a restored node has run without meeting another holder
	caveats map[string]bool
}

func newAbsences() absences {
	return absences{inTouch: map[*node]time.Duration{}, alone: map[*node]time.Duration{}, caveats: map[string]bool{}}
}

// trackAbsences accounts for a wait of length d that has just ended.
func (f *fleet) trackAbsences(d time.Duration) {
	a := &f.absences
	for _, n := range f.machines {
		if !holdsMain(n) {
			continue
		}
		inTouch := f.reachesHolder(n) && !isPartitioned(f.s)
		awayUntil := f.s.Now()
		if inTouch {
			awayUntil -= d
		}
		if awayUntil-a.inTouch[n] > historyTombstoneTTL {
			a.caveats[caveatLongAbsence] = true
		}
		if inTouch && d >= spread {
			a.inTouch[n] = f.s.Now()
		}
		if _, restored := a.alone[n]; restored && n.proc != nil {
			f.trackRestored(n, d)
		}
	}
}

func (f *fleet) trackRestored(n *node, d time.Duration) {
	a := &f.absences
	if !f.reachesHolder(n) {
		a.alone[n] += d
	} else if d >= spread {
		delete(a.alone, n)
	}
	if f.smallQuota && a.alone[n] >= historyKeepAfter {
		a.caveats[caveatRestoredAlone] = true
	}
}

// reachesHolder reports whether n is a running member that can connect to another holder.
func (f *fleet) reachesHolder(n *node) bool {
	if n.proc == nil || !f.isMember(n) {
		return false
	}
	return slices.ContainsFunc(f.holders(n), func(other *node) bool { return canReach(f.s, n, other) })
}
