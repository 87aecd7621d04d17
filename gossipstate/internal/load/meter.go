// Package load turns measured delays into how late this node runs. It is pure.
//
// Only waits enter a Meter. A rate of writes is not a delay: a fast machine is idle at a rate that saturates a slow one. All readings
// are neutral while there is CPU time to spare. They differ in how long they remember:
//
//	reading  memory    purpose
//	Lag      1 s       spacing pushes and commits, which must speed up again as soon as the CPU is free
//	Grace    a minute  failure detection, which must also wait for the queues of other nodes to drain
package load

import (
	"math"
	"time"
)

// All values are guesses, checked with 32 to 128 nodes that share two cores.
const (
	// Busy is the shortest wait that matters. An idle node waits some microseconds.
	Busy = 10 * time.Millisecond
	// SaturatedLag is the wait for a CPU from which a node cannot keep up.
	SaturatedLag = 40 * time.Millisecond
	// Starved is the wait for a CPU from which a node counts as starved.
	Starved = 125 * time.Millisecond
	// MaxGrace bounds Grace, so that a node that is always starved still detects failures.
	MaxGrace = 30 * time.Second

	lagDecay = time.Second // this and the other decay times are time constants

	// One timer counts as at most timerCap late for at most timerSpan, so that a single pause is not mistaken for starvation.
	timerCap  = 500 * time.Millisecond
	timerSpan = time.Second
	meanRise  = 8 * time.Second
	meanDecay = 32 * time.Second
	tolerated = timerCap / (meanRise / timerSpan) // what a single pause adds to the mean
	graceGain = 128                               // how often a beat may have to wait behind other work

	// The mean rises too slowly for the first beats that are late, so a wait of Starved or more gives a grace of its own. A burst of
	// writes causes such waits too, which is why that grace is in proportion to the wait and ends soon.
	surgeGain = 16
	surgeFor  = 4 * time.Second
)

// Meter measures how late one process runs. The zero Meter is that of an idle process. It is not safe for concurrent use.
type Meter struct {
	lag float64 // in seconds, at the time at
	at  time.Time

	mean time.Duration // delay of timers, including the wait for a CPU, and what Starve adds
	own  time.Duration // the same without Starve
	woke time.Time

	surge   time.Duration // the grace for the longest recent wait; it falls to 0 within surgeFor
	surgeAt time.Time
}

// Woke records that a timer for due fired at now, when work waited for a CPU for the time queued. Call it at least once a second.
func (m *Meter) Woke(due time.Time, queued time.Duration, now time.Time) {
	m.Queued(queued, now)
	late, span := min(max(now.Sub(due)+queued, 0), timerCap), min(max(now.Sub(m.woke), 0), timerSpan)
	m.mean, m.own, m.woke = averaged(m.mean, late, span), averaged(m.own, late, span), now
	if surge := surgeGain * min(queued, timerCap); queued >= Starved && surge >= m.surgeLeft() {
		m.surge, m.surgeAt = surge, now
	}
}

// averaged returns a mean delay after timers have been late by the given amount for span.
func averaged(mean, late, span time.Duration) time.Duration {
	over := meanDecay
	if late > mean {
		over = meanRise
	}
	return mean + (late-mean)*span/over
}

// surgeLeft returns what remained of the surge when the last timer fired.
func (m *Meter) surgeLeft() time.Duration {
	passed := min(m.woke.Sub(m.surgeAt), surgeFor)
	return time.Duration(float64(m.surge) * (1 - passed.Seconds()/surgeFor.Seconds()))
}

// Starve records that timers have been late by Starved for a long time.
func (m *Meter) Starve() { m.mean = max(m.mean, Starved) }

// Queued records a wait for a CPU between two timers.
func (m *Meter) Queued(wait time.Duration, now time.Time) {
	if wait >= Busy {
		m.advance(now)
		m.lag = max(m.lag, wait.Seconds())
	}
}

// ShortOfCPU reports whether this node's own waits for a CPU may explain a late message, which then says nothing about the links.
func (m *Meter) ShortOfCPU(now time.Time) bool { return m.Lag(now) >= SaturatedLag/2 }

// WasStarved reports whether this node's own delays give it a Grace. Congestion, which Starve records, does not count.
func (m *Meter) WasStarved() bool { return m.own > tolerated || m.surgeLeft() > 0 }

func (m *Meter) advance(now time.Time) {
	if now.After(m.at) {
		m.lag, m.at = m.decayed(m.lag, now), now
	}
}

func (m *Meter) decayed(value float64, now time.Time) float64 {
	if value == 0 {
		return 0
	}
	return value * math.Exp(-max(now.Sub(m.at), 0).Seconds()/lagDecay.Seconds())
}

// Lag returns the longest recent wait for a CPU, or 0 if that is below Busy.
func (m *Meter) Lag(now time.Time) time.Duration {
	if lag := time.Duration(m.decayed(m.lag, now) * float64(time.Second)); lag >= Busy {
		return lag
	}
	return 0
}

// Starvation returns how long the work of a node that cannot keep up waits for a CPU, and otherwise 0. Such a node spaces the work that
// can wait in proportion to it. Each wake-up costs more on a starved machine, so retrying at the usual rate would keep it starved.
func (m *Meter) Starvation(now time.Time) time.Duration {
	if wait := max(m.Lag(now), m.own); wait >= SaturatedLag {
		return wait
	}
	return 0
}

// Grace returns how late beats may be because this node is starved, from 0 to MaxGrace. One wait of Starved gives 2 s, which are gone
// after 4 s. Lasting waits of that length give 8 s, and Grace returns to 0 within 70 s after they end.
func (m *Meter) Grace() time.Duration {
	lasting := max(m.mean-tolerated, 0) * graceGain
	return min(max(lasting, m.surgeLeft()), MaxGrace)
}
