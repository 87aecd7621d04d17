package vivaldi

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

const (
	maxNeighbours = 64  // peers remembered; the default limit on a node's connections
	forgetAfter   = 128 // observations after which a peer that was not measured again is dropped (guess)
	filterSize    = 3   // samples per peer; their median hides a single delayed packet

	// These were tuned on the networks of testnet/testkit/vivalditest with seeds 0 to 2.
	gain        = 0.5  // the largest share of a residual that one step removes
	heightShare = 0.1  // the share of a step that also changes the height
	errorFloor  = 0.05 // no node counts as more certain than this, so no node stops moving or dictates to its peers

	// outlierFactor is how many times the usual delay a peer's coordinate may be too far away before it is ignored (guess).
	outlierFactor = 4
	// gravity is the share by which each observation moves the position towards the origin. It stops a network from drifting (guess).
	gravity = 1e-4
	// resolution is the shortest time that is told apart from zero, in seconds.
	resolution = 1e-6
)

// neighbour is a peer that was measured recently. Times are in seconds.
type neighbour struct {
	id      string
	at      Coordinate
	samples []float64 // oldest first
	rtt     float64   // the median of samples
	seen    int       // the number of the last observation
}

// Estimator maintains one node's coordinate, and decides when to probe and to publish. The zero value is ready to use. It is not safe
// for concurrent use.
type Estimator struct {
	self       Coordinate
	neighbours []neighbour // least recently measured first
	observed   int

	published    Coordinate
	publications int
	notBefore    time.Time // of the next publication
}

// Coordinate returns the present coordinate, which is always valid.
func (e *Estimator) Coordinate() Coordinate { return e.self }

// Observe records a round trip to a peer whose present coordinate is at, and moves this node's coordinate. If at is not valid, or rtt
// is negative or above MaxRTT, it changes nothing and returns an error that wraps ErrInvalid.
func (e *Estimator) Observe(peer string, at Coordinate, rtt time.Duration, rng *rand.Rand) error {
	if err := at.Validate(); err != nil {
		return err
	}
	if rtt < 0 || rtt > MaxRTT {
		return fmt.Errorf("%w: the round trip is %s", ErrInvalid, rtt)
	}
	e.remember(peer, at, max(rtt.Seconds(), resolution))
	e.relax(rng)
	e.self.Peers = uint8(len(e.neighbours))
	e.self.Error = min(1, e.median(func(n *neighbour) float64 { return math.Abs(e.residual(n)) / n.rtt }))
	return nil
}

func (e *Estimator) remember(peer string, at Coordinate, rtt float64) {
	e.observed++
	n := neighbour{id: peer}
	if i := slices.IndexFunc(e.neighbours, func(n neighbour) bool { return n.id == peer }); i >= 0 {
		n = e.neighbours[i]
		e.neighbours = slices.Delete(e.neighbours, i, i+1)
	}
	n.samples = append(n.samples[max(0, len(n.samples)-filterSize+1):], rtt)
	n.at, n.rtt, n.seen = at, median(slices.Clone(n.samples)), e.observed
	e.neighbours = append(e.neighbours, n)
	if len(e.neighbours) > maxNeighbours || e.observed-e.neighbours[0].seen >= forgetAfter {
		e.neighbours = slices.Delete(e.neighbours, 0, 1)
	}
}

// relax takes one Vivaldi step for every remembered peer, not only for the one just measured. That needs fewer probes to converge.
func (e *Estimator) relax(rng *rand.Rand) {
	typical := e.typicalRTT()
	usualResidual := e.median(func(n *neighbour) float64 { return math.Abs(e.residual(n)) })
	for _, i := range rng.Perm(len(e.neighbours)) {
		n := &e.neighbours[i]
		residual := e.residual(n)
		if -residual > outlierFactor*max(n.rtt, typical, usualResidual) {
			continue // if most peers are that far away, this node is the misplaced one, and usualResidual lets it move
		}
		own, theirs := e.self.uncertainty(), n.at.uncertainty()
		// Distant peers count less, or their large absolute residuals would ruin the estimates for near ones.
		step := gain * own / (own + theirs) * math.Sqrt(min(1, typical/n.rtt)) * residual
		away := vector(e.self.Position).minus(n.at.Position)
		for away.length() < resolution { // all nodes start at the origin
			for i := range away {
				away[i] = rng.NormFloat64()
			}
		}
		e.self.Position = vector(e.self.Position).plus(away, step/away.length())
		e.self.Height = min(max(0, e.self.Height+heightShare*step), maxSeconds)
	}
	for i, v := range e.self.Position {
		e.self.Position[i] = min(max(-maxSeconds, v*(1-gravity)), maxSeconds)
	}
}

// uncertainty determines how much of a residual each of two nodes removes.
func (c *Coordinate) uncertainty() float64 {
	if c.Peers == 0 {
		return 1
	}
	return max(c.Error, errorFloor)
}

// residual returns how much longer the measured round trip to n is than the estimated one.
func (e *Estimator) residual(n *neighbour) float64 { return n.rtt - e.self.distance(&n.at) }

func (e *Estimator) typicalRTT() float64 {
	return e.median(func(n *neighbour) float64 { return n.rtt })
}

// median returns the median of f over the neighbours, of which there must be at least one.
func (e *Estimator) median(f func(*neighbour) float64) float64 {
	values := make([]float64, len(e.neighbours))
	for i := range e.neighbours {
		values[i] = f(&e.neighbours[i])
	}
	return median(values)
}

// median sorts values and returns the middle one, or the lower of two, since noise only adds delay.
func median(values []float64) float64 {
	slices.Sort(values)
	return values[(len(values)-1)/2]
}
