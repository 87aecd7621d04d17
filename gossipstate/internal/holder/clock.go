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
	// leadRecord names the local record that holds wallclock.Verdict.Lead, in ns.
	leadRecord = "clock-lead"
	// leadMargin is added to the stored lead, so that the jitter of the comparisons causes no writes. Guess.
	leadMargin = time.Second
)

// loadLead makes the clock's lead known before any stored key can expire.
func (h *Holder) loadLead() {
	record, _ := h.Disk.Record(leadRecord) // a damaged record is treated like a missing one
	if lead, _ := binary.Varint(record); lead > 0 {
		h.storedLead = time.Duration(lead)
		h.driver.ResumeClock(h.storedLead)
	}
}

// saveLead stores the clock's lead if it has changed. The next call retries a failure.
func (h *Holder) saveLead(lead time.Duration) {
	if lead <= h.storedLead && h.storedLead < lead+2*leadMargin {
		return
	}
	var record []byte
	if lead > 0 {
		lead += leadMargin
		record = binary.AppendVarint(nil, int64(lead))
	}
	if h.Disk.SetRecord(leadRecord, record) != nil {
		h.count(countStoreFailed, "others")
		return
	}
	h.storedLead = lead
}

// tickClock applies the result of the latest comparison of clocks. It must precede hideExpired.
func (h *Holder) tickClock(now time.Time) {
	h.saveLead(h.env.Clock().Lead)
	for _, tt := range h.UserTopics() {
		_ = h.CommitDecided(h.Life.Extension(tt.Name, now), now) // the engine repeats it
	}
}

// stampingClock returns the clock by which a write sets its expiries.
func (h *Holder) stampingClock(now time.Time) wallclock.Verdict {
	if h.env.Clock().Unchecked {
		h.DecideContact(now) // it compares the clocks that have become known since the last tick
	}
	clock := h.env.Clock()
	h.saveLead(clock.Lead)
	clock.Correction = max(clock.Correction, -h.storedLead) // the next process must not find the key expired
	return clock
}

// correctExpiries returns the application's mutations with their expiries moved to the neighbours' time, if this
// node's clock is known to be wrong. The caller must call committed once it has committed them.
func (h *Holder) correctExpiries(tt *Topic, mutations []gossipstate.Mutation, now time.Time) (_ []gossipstate.Mutation, committed func()) {
	if !slices.ContainsFunc(mutations, setsExpiry) {
		return mutations, func() {}
	}
	clock := h.stampingClock(now)
	mutations = slices.Clone(mutations)
	for i, m := range mutations {
		if setsExpiry(m) {
			mutations[i].Expires = uint64(max(1, int64(m.Expires)+clock.Correction.Milliseconds()))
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
