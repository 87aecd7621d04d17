// This file detects that many members are joining.

package survey

import "time"

// The live members grow fast for growthFor after their number has risen by more than a tenth and growthSlack. The rule is relative, so
// that the steady joins of a large network do not count. The values are guesses, checked with 48 and 128 nodes on one machine.
const (
	growthFor   = 1500 * time.Millisecond // two steps
	growthSlack = 2                       // members
)

type growth struct {
	alive int       // the least number of live members since at
	at    time.Time // of the latest rise
}

func (g *growth) observe(alive int, now time.Time) {
	if alive > g.alive+g.alive/10+growthSlack {
		g.alive, g.at = alive, now
	}
	g.alive = min(g.alive, alive)
}

func (g *growth) isFast(now time.Time) bool { return now.Sub(g.at) < growthFor }
