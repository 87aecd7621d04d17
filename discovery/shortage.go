// This file holds the measure of how short of neighbours the node is.

package discovery

import (
	"context"
	"time"
)

// shortage is the kind of neighbours that a node is short of. It determines how actively the node runs discovery.
type shortage int

const (
	noShortage shortage = iota

	// shortOfChosen means that there are enough neighbours, but too few that this node chose. Either the inbound peers
	// are the whole network, as in a small full mesh, or they are eclipsing this node. It cannot tell which, so it
	// keeps looking with backoff.
	shortOfChosen

	// shortOfNeighbours means that there are too few neighbours in total.
	shortOfNeighbours
)

// shortage returns the current shortage, which drives all discovery loops.
func (d *Discovery) shortage() shortage {
	switch low := int64(d.cfg.Low); {
	case d.count.neighbours.Load() < low:
		return shortOfNeighbours
	case d.count.chosen.Load() < (low+1)/2:
		return shortOfChosen
	}
	return noShortage
}

// Enough reports whether the node has enough neighbours, and has chosen enough of them itself. It returns false before
// Run.
func (d *Discovery) Enough() bool { return d.shortage() == noShortage }

// lasts waits until end as long as the shortage stays equal to what, and reports whether it did. The caller checks ctx.
func (d *Discovery) lasts(ctx context.Context, what shortage, end time.Time, wake <-chan struct{}) bool {
	for d.shortage() == what {
		if !sleep(ctx, time.Until(end), wake, 0) {
			return true
		}
	}
	return false
}
