// This file holds the phi accrual measure and the beat arrival statistics that it is computed from.

package liveness

import (
	"math"
	"time"
)

// windowSize is the number of intervals kept per neighbour. That is 11 s at the default interval, so a single freeze is
// soon forgotten (guess; Cassandra keeps 1,000 intervals of 1 s).
const windowSize = 16

// phiPerInterval is how much phi grows with each interval of silence after the first when arrivals are regular. It makes
// the customary threshold of 8 mean MissedBeats intervals: 4 x (3 - 1).
const phiPerInterval = 4.0

// arrivals holds the last windowSize intervals between the direct beats of one neighbour.
type arrivals struct {
	last   time.Time // arrival time of the newest direct beat
	broken bool      // this process was paused since last, so the next interval is discarded
	signed time.Duration
	gaps   [windowSize]time.Duration
	next   int
	mean   time.Duration // mean of gaps, clamped to 1..2 signed intervals
	spread float64       // mean absolute deviation of gaps, in seconds
}

// newArrivals returns a window filled as if all earlier beats had arrived exactly on time.
func newArrivals(signed time.Duration, now time.Time) *arrivals {
	a := &arrivals{last: now, signed: signed, mean: signed, spread: minSpread(signed)}
	for i := range a.gaps {
		a.gaps[i] = signed
	}
	return a
}

// arrived records a direct beat at now.
func (a *arrivals) arrived(now time.Time) {
	if a.broken {
		a.last, a.broken = now, false
		return
	}
	a.gaps[a.next] = now.Sub(a.last)
	a.next = (a.next + 1) % windowSize
	a.last = now

	var sum, deviation time.Duration
	for _, g := range a.gaps {
		sum += g
	}
	mean := sum / windowSize
	for _, g := range a.gaps {
		deviation += (g - mean).Abs()
	}
	// The lower bounds keep bursts from making a member suspect sooner than its signed interval allows. The upper
	// bounds keep a member from gaining more than ten intervals of silence (a mean of 2, plus 2 x 8/4 means) by beating
	// erratically.
	a.mean = min(max(mean, a.signed), 2*a.signed)
	a.spread = min(max((deviation/windowSize).Seconds(), minSpread(a.mean)), 2*minSpread(a.mean))
}

// phi returns the suspicion level after the given silence: see the function phi.
func (a *arrivals) phi(silence time.Duration) float64 { return phi(silence, a.mean, a.spread) }

// silence returns the silence after which the suspicion level reaches phi.
func (a *arrivals) silence(phi float64) time.Duration {
	return a.mean + time.Duration(phi*a.spread*math.Ln10*float64(time.Second))
}

// minSpread returns the spread assumed for perfectly regular arrivals.
func minSpread(mean time.Duration) float64 { return mean.Seconds() / (phiPerInterval * math.Ln10) }

// phi returns -log10 of the probability that a live member with this mean interval and spread stays silent for so long:
// (silence - mean) / (spread * ln 10), dimensionless and >= 0. spread is the mean absolute deviation of the intervals,
// in seconds. The measure is from Hayashibara et al. 2004, with an exponential tail beyond the mean instead of a normal
// one.
func phi(silence, mean time.Duration, spread float64) float64 {
	return max(0, (silence-mean).Seconds()/(spread*math.Ln10))
}
