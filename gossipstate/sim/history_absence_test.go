package sim

// This file decides when a history meets the exception "Away too long" of docs/guarantees.md.

import (
	"slices"
	"time"
)

const (
	caveatLongAbsence   = "an absence, a partition or a snapshot's age exceeded tombstone_ttl"
	caveatRestoredAlone = "a restored node ran alone for keep_after, and the quota may have dropped tombstones"
)

// absences tracks the nodes that may be older than a dropped tombstone. The exception covers only those that then run
// alone. A run that comes near it reports caveats, and the shrinker never adds one, so that it keeps to the same fault.
type absences struct {
	inTouch map[*node]time.Duration // when the node's disk last belonged to a running member of a whole network
	alone   map[*node]time.Duration // how long a restored or stale node has run without meeting another holder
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
		stale := awayUntil-a.inTouch[n] > historyTombstoneTTL
		if stale {
			a.caveats[caveatLongAbsence] = true
		}
		if inTouch && d >= spread {
			a.inTouch[n] = f.s.Now()
		}
		if _, restored := a.alone[n]; (restored || stale) && n.proc != nil {
			f.trackAlone(n, stale, d)
		}
	}
}

func (f *fleet) trackAlone(n *node, stale bool, d time.Duration) {
	a := &f.absences
	if !f.reachesHolder(n) || (stale && isPartitioned(f.s)) {
		a.alone[n] += d
	} else if d >= spread {
		delete(a.alone, n)
	}
	switch {
	case a.alone[n] < historyKeepAfter:
	case stale:
		f.excuseStale(n)
	case f.smallQuota:
		f.excuseStale(n)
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
