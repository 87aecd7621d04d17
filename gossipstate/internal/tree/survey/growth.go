// This file detects that many members are joining.

package survey

import "time"

// These values are guesses, checked with 48 and 128 nodes on one machine.
const (
	// A rise counts if the live members exceed their number at the last one by growthSlack and by a twentieth. The steady joins of a
	// large network therefore do not count, nor do members that restart.
	growthSlack = 2
	// Growth has ended when there was no rise for pausePerMember times the size of the network, but within minPause and maxPause.
	// A round of lists costs more in a larger network, so waiting is worth more.
	pausePerMember = 40 * time.Millisecond
	minPause       = 1500 * time.Millisecond // two steps
	maxPause       = 6 * time.Second
)

// growth holds the latest rise of the number of live members.
type growth struct {
	alive int
	at    time.Time
}

func (g *growth) observe(alive int, now time.Time) {
	if alive > g.alive+max(growthSlack, g.alive/20) {
		g.alive, g.at = alive, now
	}
}

// isGrowing reports whether more members are likely to join soon. Starved members join more slowly, so it allows for Grace.
func (r *round) isGrowing() bool {
	pause := min(max(time.Duration(r.Alive)*pausePerMember, minPause), maxPause)
	return r.Now.Sub(r.growth.at) < pause+r.Grace
}
