// This file keeps a wrong wall clock from expiring keys early: that of a writer, and that of a reader or follower.

package holder

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// maxMemberTime bounds the time in a hello, in Unix ms, so that differences fit a time.Duration. It is in 2248.
const maxMemberTime = 1 << 43

// correctExpiries returns the application's mutations with their expiries moved to the neighbours' time, if this
// node's clock is known to be wrong.
func (h *Holder) correctExpiries(mutations []gossipstate.Mutation, now time.Time) []gossipstate.Mutation {
	if !slices.ContainsFunc(mutations, setsExpiry) {
		return mutations
	}
	if h.env.Clock().Unchecked {
		h.DecideContact(now) // it compares the clocks that have become known since the last tick
	}
	correction, written := h.env.Clock().Corrections.ForWrite(h.env.Wall(now))
	mutations = slices.Clone(mutations)
	for i, m := range mutations {
		if setsExpiry(m) {
			mutations[i].Expires = uint64(max(1, int64(m.Expires)+correction.Milliseconds()))
			mutations[i].Written = uint64(written.UnixMilli())
		}
	}
	return mutations
}

// setsExpiry reports whether m has an expiry that was computed from this node's clock, and not copied with an entry.
func setsExpiry(m gossipstate.Mutation) bool { return m.Expires != 0 && m.Written == 0 }

// timeForReaders returns the field Time of this node's hello to a reader or a follower.
func (h *Holder) timeForReaders() uint64 {
	clock := h.env.Clock()
	if clock.Unchecked || h.follows() {
		return 0
	}
	return uint64(max(0, clock.Likely.UnixMilli()))
}

// followTime takes the field Time of a member's hello, if this node has no neighbours to compare its clock with.
func (h *Holder) followTime(ms uint64) {
	if !h.follows() || ms == 0 || ms > maxMemberTime {
		return
	}
	h.driver.FollowTime(time.UnixMilli(int64(ms)))
	h.hideExpired(h.env.Now()) // before the member's keys arrive
}
