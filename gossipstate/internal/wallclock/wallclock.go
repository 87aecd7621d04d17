// Package wallclock decides how far a node may trust its wall clock when it deletes something, or sets an
// expiry.
//
// The package is pure. The caller passes readings of the wall clock together with those of a monotonic one.
package wallclock

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

// All are guesses.
const (
	// settleAfter is how long after a step the neighbours' offsets may still be those from before it.
	settleAfter = 15 * time.Second
	// skewLasts is how long a skew is assumed to last when there is no neighbour to compare with.
	skewLasts = time.Hour
	// transitAllowance is added to each correction, because a beat's time in transit makes its sender's clock seem earlier.
	transitAllowance = time.Second
)

// Reading is one moment on both clocks.
type Reading struct {
	Wall   time.Time     // without a monotonic reading
	Uptime time.Duration // since the process started
}

// Verdict says what the wall clock is good for.
type Verdict struct {
	Unchecked bool      // it has not been compared since the start, so even Agreed may be wrong
	Skewed    bool      // it differs from the other members' clocks by the limit or more
	Own       time.Time // what it shows
	Agreed    time.Time // a time that both it and the other members' clocks have reached; see also Guard.Follow

	Uptime     time.Duration // since the process started; a wrong clock or a step does not affect it
	Compared   bool          // a neighbour's clock has been seen since the start
	Correction time.Duration // what to add to an expiry that was computed from Own; never negative
}

// Suspect reports whether the clock is wrong or may be.
func (v Verdict) Suspect() bool { return v.Unchecked || v.Skewed }

// Guard follows one clock. Make one with New.
type Guard struct {
	limit, checkWithin time.Duration

	last     Reading
	compared bool
	checked  bool
	alone    bool

	offset     time.Duration // ahead of the other members
	offsetEnds time.Duration // the uptime at which offset falls back to 0
	settled    time.Duration // the uptime from which comparisons count

	memberStart time.Time // what the followed member's clock showed at uptime 0; zero if none is followed
}

// DefaultLimit is the offset from which a clock counts as skewed, unless the node sets another.
const DefaultLimit = time.Minute

// CheckWithin returns how long a starting node waits for a neighbour's clock before it relies on its own (guess). Adoption
// waits too, and must precede forgetting.
func CheckWithin(forgetAfter time.Duration) time.Duration { return min(time.Minute, forgetAfter/4) }

// New returns the guard of a process that starts at the given wall time, and tolerates offsets below limit. It
// waits up to checkWithin for a first comparison.
func New(limit, checkWithin time.Duration, start time.Time) *Guard {
	return &Guard{limit: limit, checkWithin: checkWithin, last: Reading{Wall: start}}
}

// Assume makes the clock count as ahead by lead until the first comparison, for at most an hour. Call it before any other
// method.
func (g *Guard) Assume(lead time.Duration) { g.offset, g.offsetEnds = lead, skewLasts }

// Compared records by how much the clock is ahead of the neighbours' clocks.
func (g *Guard) Compared(offset time.Duration, now Reading) {
	g.alone, g.memberStart = false, time.Time{}
	if g.advance(now); now.Uptime < g.settled {
		return
	}
	g.compared, g.checked = true, true
	g.offset, g.offsetEnds = offset, now.Uptime+skewLasts
}

// Follow records a member's time, for a node that has no neighbours. Until the next comparison, Agreed is that time
// whenever the wall clock differs from it by the limit or more, in either direction.
func (g *Guard) Follow(member time.Time, now Reading) {
	g.memberStart, g.offset = member.Add(-now.Uptime), 0
}

// Alone records that there is no other member to wait for. Steps are then accepted, but a known skew remains.
func (g *Guard) Alone() { g.checked, g.alone = true, true }

// advance detects a step, which counts as skew until the neighbours' clocks show otherwise.
func (g *Guard) advance(now Reading) {
	step := now.Wall.Sub(g.last.Wall) - (now.Uptime - g.last.Uptime)
	g.last = now
	if now.Uptime >= g.offsetEnds {
		g.offset = 0
	}
	if step.Abs() < g.limit {
		return
	}
	g.settled = now.Uptime + settleAfter
	g.offset, g.offsetEnds = g.offset+step, now.Uptime+skewLasts
	if g.alone {
		g.offset = 0
	}
}

// Judge returns the verdict at now, which must not precede an earlier reading.
func (g *Guard) Judge(now Reading) Verdict {
	g.advance(now)
	v := Verdict{
		Unchecked: !g.checked && now.Uptime < g.checkWithin, Own: now.Wall, Agreed: now.Wall,
		Uptime: now.Uptime, Compared: g.compared, Correction: g.correction(),
	}
	if g.offset.Abs() >= g.limit {
		v.Skewed, v.Agreed = true, now.Wall.Add(-max(0, g.offset))
	}
	if member := g.memberStart.Add(now.Uptime); !g.memberStart.IsZero() && member.Sub(now.Wall).Abs() >= g.limit {
		v.Agreed = member
	}
	return v
}

// correction returns Verdict.Correction. A comparison does not show which clock is wrong, because most neighbours can be
// wrong together, such as after a power cut. The later clock therefore counts, so that no key expires early.
func (g *Guard) correction() time.Duration {
	if g.offset > -g.limit {
		return 0
	}
	return transitAllowance - g.offset
}

// CompareWith takes in the clocks of the live neighbours among members. alone is whether there will be none.
func (g *Guard) CompareWith(members []liveness.Member, alone bool, now Reading) {
	var offsets []time.Duration
	for i := range members {
		if m := &members[i]; m.Neighbour && m.ClockKnown && m.Status == liveness.Alive {
			offsets = append(offsets, -m.Clock)
		}
	}
	if len(offsets) > 0 {
		g.Compared(Median(offsets), now)
	} else if alone {
		g.Alone()
	}
}

// Median returns the median of this node's offsets from other clocks, which it sorts. This node breaks a tie, so that one
// wrong clock among three is outvoted.
func Median(offsets []time.Duration) time.Duration {
	if len(offsets)%2 == 0 {
		offsets = append(offsets, 0)
	}
	slices.Sort(offsets)
	return offsets[len(offsets)/2]
}
