package vivaldi

import (
	"math"
	"time"
)

// The schedule of probes and publications. All values are guesses.
const (
	// ProbeInterval is the time between the probes of a node that has finished its warm-up.
	ProbeInterval = 2 * time.Second

	warmUpInterval = 500 * time.Millisecond
	warmUpProbes   = 60
	firstPublished = 12 // observations before the first publication

	// A publication reaches every member, so the gap between two grows with the network. That caps the cost for each node at one
	// update per gapPerMember.
	minGap       = time.Minute
	gapPerMember = 5 * time.Second
	earlyGaps    = 3 // the first gaps are 1/8, 1/4 and 1/2 of the full one, because a new coordinate still improves quickly

	movedShare = 0.1 // of the median round trip
)

// NextProbe returns how long to wait after a successful probe. A new node probes faster, to get a useful coordinate early.
func (e *Estimator) NextProbe() time.Duration {
	if e.observed < warmUpProbes {
		return warmUpInterval
	}
	return ProbeInterval
}

// ShouldPublish reports whether the present coordinate is due to be published: it is the first useful one, or it has moved by a tenth
// of the median round trip and the last publication is long enough ago.
func (e *Estimator) ShouldPublish(now time.Time) bool {
	if e.publications == 0 {
		return e.observed >= firstPublished
	}
	moved := vector(e.self.Position).minus(e.published.Position).length() + math.Abs(e.self.Height-e.published.Height)
	return !now.Before(e.notBefore) && moved > movedShare*e.typicalRTT()
}

// MarkPublished records that the present coordinate was published at now, in a network with that many members. Call it only after
// ShouldPublish has returned true.
func (e *Estimator) MarkPublished(now time.Time, members int) {
	gap := max(minGap, time.Duration(members)*gapPerMember) >> max(0, earlyGaps-e.publications)
	e.published, e.notBefore = e.self, now.Add(gap)
	e.publications++
}
