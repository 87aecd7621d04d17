// This file remembers by how much a node has moved the expiries of its own writes.
//
// A writer whose clock is two hours slow adds two hours to each expiry, so that the key survives the correction of
// that clock. To end the key on time meanwhile, it must add the same two hours to its clock. A key that it wrote before
// it had compared clocks needs no such addition. The time of the write tells the two apart.

package wallclock

import (
	"slices"
	"time"
)

// maxCorrections is how many changes of the correction are remembered. Guess.
const maxCorrections = 8

// Corrections is the history of what a node has added to the expiries of its writes, oldest first. It is immutable.
type Corrections []correction

type correction struct {
	from time.Time // by the node's own clock
	add  time.Duration
}

// with returns c, extended if add differs from the present correction by tolerance or more.
func (c Corrections) with(add time.Duration, now time.Time, tolerance time.Duration) Corrections {
	if present, _ := c.ForWrite(now); (add - present).Abs() < tolerance {
		return c
	}
	if len(c) == 0 {
		c = Corrections{{}} // earlier writes had none
	}
	// Entries have their time in ms, and one may already have been written in this one.
	next := correction{now.Truncate(time.Millisecond).Add(time.Millisecond), add}
	return append(slices.Clone(c[max(0, len(c)+1-maxCorrections):]), next)
}

// ForWrite returns the present correction, and the time that a write at now must carry for At to return it.
func (c Corrections) ForWrite(now time.Time) (add time.Duration, written time.Time) {
	if len(c) == 0 {
		return 0, now
	}
	last := c[len(c)-1]
	if now.Before(last.from) {
		return last.add, last.from
	}
	return last.add, now
}

// At returns the correction of a write at the given time of the node's own clock. known is false if it is forgotten.
func (c Corrections) At(written time.Time) (add time.Duration, known bool) {
	for _, one := range slices.Backward(c) {
		if !written.Before(one.from) {
			return one.add, true
		}
	}
	return 0, len(c) == 0
}

// Max returns the largest correction, and at least 0.
func (c Corrections) Max() (most time.Duration) {
	for _, one := range c {
		most = max(most, one.add)
	}
	return most
}
