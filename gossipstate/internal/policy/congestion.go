// This file decides for how long a topic counts as congested, and which rumors are then not forwarded.

package policy

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/load"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Polling removes the delays that showed the congestion, so a node can learn that it has ended only by pushing again. It tries that after
// a pause, which grows while the attempts fail. All values are guesses.
const (
	// CongestionMin is the first pause, and the time within which new congestion counts as a failed attempt.
	CongestionMin = 4 * time.Second
	// CongestionMax is the longest pause.
	CongestionMax = 64 * time.Second

	congestionGrowth = 4
	// fullLinkFactor multiplies the pause if links were full. They seldom get faster, and take seconds to drain after a failed attempt.
	fullLinkFactor = 16
)

// congestion is one node's view of whether rumors overload a topic. The zero value is not congested.
type congestion struct {
	announced bool // some member, which may be this node, has told all others
	elsewhere bool // another member is congested

	until    time.Time // of this node's own congestion
	pause    time.Duration
	active   bool
	activeAt time.Time // when that was last true
}

// update reports whether the topic is congested. busy is whether it has enough load to be the cause of any delay, and saturated whether
// this node measures such a delay now.
func (c *congestion) update(busy, saturated bool, now time.Time) bool {
	if !busy {
		c.until, c.pause, c.active = time.Time{}, 0, false
		return false
	}
	active := saturated || c.elsewhere || now.Before(c.until)
	if active && !c.active {
		if now.Sub(c.activeAt) > CongestionMin {
			c.pause = 0
		}
		c.pause = min(max(congestionGrowth*c.pause, CongestionMin), CongestionMax)
	}
	if saturated && now.Add(c.pause).After(c.until) {
		c.until = now.Add(c.pause)
	}
	if c.active = active; active {
		c.activeAt = now
	}
	return active
}

// pushedJoins is the number of members up to which every join is forwarded, because all of them together cost little (guess).
const pushedJoins = 32

// LeaveJoinToSyncs reports whether a node that holds that many owners of a topic should not forward the first rumor of another one. When
// many nodes start together, these rumors are half of all traffic, and the syncs on their new connections carry the same data once.
func LeaveJoinToSyncs(topic string, owners int, meter *load.Meter, now time.Time) bool {
	return topic == wire.Members && owners > pushedJoins && meter.Lag(now) >= load.SaturatedLag
}
