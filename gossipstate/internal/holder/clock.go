// This file keeps a wrong wall clock from expiring keys early: that of a writer, and that of a reader or follower.

package holder

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/wallclock"
)

const (
	// maxMemberTime bounds the time in a hello, in Unix ms, so that differences fit a time.Duration. It is in 2248.
	maxMemberTime = 1 << 43
	// leadRecord names the local record in which release 0.7 stored how far its neighbours found its clock ahead, in ns.
	// It moved the expiries of its writes earlier by as much.
	leadRecord = "clock-lead"
)

// loadLead reads leadRecord, so that no stored key expires by this node's clock before it has been extended.
func (h *Holder) loadLead() {
	record, _ := h.Disk.Record(leadRecord) // a damaged record is treated like a missing one
	if lead, _ := binary.Varint(record); lead > 0 {
		h.storedLead, h.hasLeadRecord = time.Duration(lead), true
		h.driver.AssumeLead(h.storedLead)
	}
}

// tickClock applies the result of the latest comparison of clocks. It must precede hideExpired.
func (h *Holder) tickClock(now time.Time) {
	for _, tt := range h.UserTopics() {
		_ = h.CommitDecided(h.Life.Extension(tt.Name, now), now) // the engine repeats it
	}
	if h.hasLeadRecord && !h.Life.Extending() {
		h.hasLeadRecord = h.Disk.SetRecord(leadRecord, nil) != nil // the next call retries a failure
	}
}

// stampingClock returns the clock by which a write sets its expiries.
func (h *Holder) stampingClock(now time.Time) wallclock.Verdict {
	if h.env.Clock().Unchecked {
		h.DecideContact(now) // it compares the clocks that have become known since the last tick
	}
	return h.env.Clock()
}

// correctExpiries returns the application's mutations with their expiries moved to the neighbours' time, if that
// is later. The caller must call committed once it has committed them.
func (h *Holder) correctExpiries(tt *Topic, mutations []gossipstate.Mutation, now time.Time) (_ []gossipstate.Mutation, committed func()) {
	if !slices.ContainsFunc(mutations, setsExpiry) {
		return mutations, func() {}
	}
	clock := h.stampingClock(now)
	mutations = slices.Clone(mutations)
	for i, m := range mutations {
		if setsExpiry(m) {
			mutations[i].Expires += uint64(clock.Correction.Milliseconds())
		}
	}
	return mutations, func() {
		for _, m := range mutations {
			if setsExpiry(m) {
				h.Life.CountDown(tt.Name, m, clock)
			}
		}
	}
}

// setsExpiry reports whether m has an expiry that was computed from this node's clock, and not copied with an entry.
func setsExpiry(m gossipstate.Mutation) bool { return m.Expires != 0 && m.Written == 0 }

// timeForReaders returns the field Time of this node's hello to a reader or a follower.
func (h *Holder) timeForReaders() uint64 {
	clock := h.env.Clock()
	if clock.Unchecked || h.follows() {
		return 0
	}
	return uint64(max(0, clock.Agreed.UnixMilli()))
}

// followTime takes the field Time of a member's hello, if this node has no neighbours to compare its clock with.
func (h *Holder) followTime(ms uint64) {
	if !h.follows() || ms == 0 || ms > maxMemberTime {
		return
	}
	h.driver.FollowTime(time.UnixMilli(int64(ms)))
	h.hideExpired(h.env.Now()) // before the member's keys arrive
}
