// Package vivalditest only supports tests. It generates synthetic networks for testing network coordinates.
//
// Not a supported API: it may change in any release.
package vivalditest

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// Network is a latency matrix with an overlay of connections.
type Network struct {
	RTT   [][]time.Duration // the true round-trip time of each pair
	Peers [][]int           // the nodes to which each node is connected, in random order
	rng   *rand.Rand
}

// New places n nodes in six regions on a sphere whose antipodes are 250 ms apart. Each node adds an access delay of 0.5 to 10 ms. The
// path between two regions is up to 30 % longer than the great circle, and each pair's path up to 10 % more, so no embedding is exact.
// Each node connects to degree/2 random others, which gives it about degree peers.
func New(seed uint64, n, degree int) *Network {
	const regions, antipodes = 6, 250 * time.Millisecond
	rng := rand.New(rand.NewPCG(seed, 0))
	near := func(p [3]float64, spread float64) [3]float64 {
		for i := range p {
			p[i] += spread * rng.NormFloat64()
		}
		r := math.Hypot(p[0], math.Hypot(p[1], p[2]))
		return [3]float64{p[0] / r, p[1] / r, p[2] / r}
	}
	var centres [regions][3]float64
	var detour [regions][regions]float64
	for a := range regions {
		centres[a] = near([3]float64{}, 1)
		for b := range a + 1 {
			detour[a][b] = 1 + 0.3*rng.Float64()
			detour[b][a] = detour[a][b]
		}
	}
	w := &Network{RTT: make([][]time.Duration, n), Peers: make([][]int, n), rng: rng}
	places, access := make([][3]float64, n), make([]time.Duration, n)
	for a := range n {
		w.RTT[a] = make([]time.Duration, n)
		places[a], access[a] = near(centres[a%regions], 0.08), time.Duration((0.5+9.5*rng.Float64())*float64(time.Millisecond))
		for b := range a {
			p, q := places[a], places[b]
			arc := math.Acos(min(1, p[0]*q[0]+p[1]*q[1]+p[2]*q[2])) / math.Pi
			path := time.Duration(arc * detour[a%regions][b%regions] * (1 + 0.1*rng.Float64()) * float64(antipodes))
			w.RTT[a][b] = path + access[a] + access[b]
			w.RTT[b][a] = w.RTT[a][b]
		}
	}
	for a := range n {
		others := slices.DeleteFunc(rng.Perm(n), func(b int) bool { return b == a || slices.Contains(w.Peers[a], b) })
		for _, b := range others[:min(len(others), degree/2)] {
			w.Peers[a], w.Peers[b] = append(w.Peers[a], b), append(w.Peers[b], a)
		}
	}
	for _, peers := range w.Peers {
		rng.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
	}
	return w
}

// Sample measures one round trip. Jitter adds 3 % on average, and one sample in fifty is delayed by up to 500 ms.
func (w *Network) Sample(a, b int) time.Duration {
	rtt := time.Duration(float64(w.RTT[a][b]) * (1 + 0.03*w.rng.ExpFloat64()))
	if w.rng.IntN(50) == 0 {
		rtt += time.Duration(w.rng.Int64N(int64(500 * time.Millisecond)))
	}
	return rtt
}

// MedianError returns the median relative error of estimate over all pairs of nodes, connected or not.
func (w *Network) MedianError(estimate func(a, b int) time.Duration) float64 {
	var all []float64
	for a := range w.RTT {
		for b := range a {
			all = append(all, math.Abs(float64(estimate(a, b))/float64(w.RTT[a][b])-1))
		}
	}
	slices.Sort(all)
	return all[len(all)/2]
}
