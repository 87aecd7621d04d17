// Package globe only supports tests. It places machines in data centres around the world, and gives the delays between them.
//
// Not a supported API: it may change in any release.
package globe

import (
	"math"
	"math/rand/v2"
	"time"
)

// site is the position of a data centre, in degrees.
type site struct{ latitude, longitude float64 }

// sites are ordered so that the first few are already on different continents.
var sites = []site{
	{50, 9},    // Frankfurt
	{39, -77},  // Ashburn
	{1, 104},   // Singapore
	{46, -123}, // Portland
	{52, 0},    // London
	{36, 140},  // Tokyo
	{-24, -47}, // São Paulo
	{19, 73},   // Mumbai
	{-34, 151}, // Sydney
	{42, -88},  // Chicago
	{60, 25},   // Helsinki
	{-34, 18},  // Cape Town
}

// MaxSites is the number of data centres that a Globe can use.
const MaxSites = 12

const (
	earthRadius = 6371.0  // km
	fibreSpeed  = 200_000 // km/s
	withinSite  = time.Millisecond
)

// Globe has the delays between some sites. Machine i is at site i modulo their number.
type Globe struct {
	delay [][]time.Duration
}

// New returns a Globe with 1 to MaxSites sites. The fibre between two sites is 1.2 to 1.8 times as long as the great circle, chosen by
// seed, so a path through a third site is sometimes shorter.
func New(seed uint64, count int) *Globe {
	rng := rand.New(rand.NewPCG(seed, 0))
	g := &Globe{}
	for a, from := range sites[:count] {
		var row []time.Duration
		for _, to := range sites[:a] {
			fibre := from.distance(to) * (1.2 + 0.6*rng.Float64())
			row = append(row, time.Duration(fibre/fibreSpeed*float64(time.Second)))
		}
		g.delay = append(g.delay, append(row, 0))
	}
	return g
}

// Site returns the index of a machine's site.
func (g *Globe) Site(machine int) int { return machine % len(g.delay) }

// OneWay returns the time that a packet takes on the direct path between two machines.
func (g *Globe) OneWay(a, b int) time.Duration {
	x, y := g.Site(a), g.Site(b)
	return withinSite + g.delay[max(x, y)][min(x, y)]
}

// distance returns the length of the great circle to another site in km, by the haversine formula.
func (s site) distance(to site) float64 {
	radians := func(degrees float64) float64 { return degrees * math.Pi / 180 }
	haversine := func(degrees float64) float64 { return (1 - math.Cos(radians(degrees))) / 2 }
	parallels := math.Cos(radians(s.latitude)) * math.Cos(radians(to.latitude))
	h := haversine(to.latitude-s.latitude) + parallels*haversine(to.longitude-s.longitude)
	return 2 * earthRadius * math.Asin(math.Sqrt(h))
}
