package liveness

import (
	"math/rand/v2"
	"time"
)

// Each pause is drawn from itself to twice that.
const (
	// SparePause is how long a node keeps several neighbours more than it wants.
	SparePause = 3 * time.Second
	// LastSparePause is how long it keeps a single one. Who is given up may have to find another, so a surplus wanders until it
	// meets a second one, and each step costs what a neighbour does in some seconds. Where the wishes of all add up to an odd
	// number, one may wander for ever.
	LastSparePause = 15 * time.Second
)

// A guest is a neighbour that asked to be one. A node keeps its oldest guests, as many as it wants neighbours, so that who comes later
// cannot displace them. It may give up the others.
const (
	// GuestStay is how long a guest is kept at least: by then it knows others to ask (guess).
	GuestStay = time.Minute
	// GuestReturn is how long the place of a guest that was given up is held. It asks others first; if it comes back for that place
	// it has nobody else, and stays.
	GuestReturn = 10 * time.Second
)

// Surplus says when a node gives up one of the neighbours that it can spare. Whoever joins finds all that it wants: without this
// those that were there before would have twice as many, and then no room for who comes last. The zero value is ready; not safe for
// concurrent use.
type Surplus struct {
	since   time.Time // zero: there is none
	stretch float64   // of the pause, 1 to 2
}

// Due takes how many neighbours the node has above those that it wants, and says whether one is to go now.
func (s *Surplus) Due(spare int, now time.Time, rng *rand.Rand) bool {
	pause := SparePause
	if spare == 1 {
		pause = LastSparePause
	}
	switch {
	case spare <= 0:
		*s = Surplus{}
	case s.since.IsZero():
		*s = Surplus{since: now, stretch: 1 + rng.Float64()}
	case now.Sub(s.since).Seconds() >= s.stretch*pause.Seconds():
		*s = Surplus{}
		return true
	}
	return false
}
