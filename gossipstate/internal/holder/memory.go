// This file carries out the decisions of the memory budget.

package holder

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/limits"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/memory"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// absentMembers returns up to capacity members of which the topic holds no state, for a sync to request from l by name. byName is
// false if the sync should request them by hash instead.
func (h *Holder) absentMembers(tt *Topic, l *Link, capacity int) (owners []gossipstate.ID, byName bool) {
	if l == nil {
		return nil, false
	}
	cost, byName := h.Memory.Occupancy(tt.Name).AskByName(l.wasted)
	if !byName {
		return nil, false
	}
	l.wasted = max(0, l.wasted-cost)
	for _, item := range h.Members().State.Items() {
		if _, _, held := tt.State.Digest(item.Owner); !held && !h.Memory.Rejects(tt.Name, item.Owner) {
			owners = append(owners, item.Owner)
		}
	}
	return Sample(h.rng, owners, min(capacity, wire.MaxFrameItems/2)), true
}

// reserveMemory reports whether another owner's update with digest d may be applied. It evicts owners to make space, or records the
// rejection.
func (h *Holder) reserveMemory(tt *Topic, d *gossipstate.Digest, a Arrival, now time.Time) bool {
	if evict, ok := h.Memory.Reserve(tt.Name, d, now); ok {
		for _, owner := range evict {
			h.rejectEvicted(owner, now)
		}
		h.evict(evict)
		return true
	}
	h.count(countDropped, "replica_full")
	if h.cfg.Tracer != nil {
		h.cfg.Tracer.Rejected(tt, d)
	}
	if a.Cause != CauseImport && !memory.Covers(tt.State, d) { // an import reports the rejection to its caller
		h.reject(tt, d, a.From, false, now)
	}
	return false
}

// reject stops fetching a copy that does not fit. The arguments are those of memory.Budget.Reject.
func (h *Holder) reject(tt *Topic, d *gossipstate.Digest, from wire.ID, evicted bool, now time.Time) {
	h.pulls.Drop(tt.Key(d.Owner))
	h.Contact.NoteIncomplete(tt.Name)
	h.Memory.Reject(tt.Name, d, from, evicted, now)
}

// runs implements memory.Node.Runs.
func (h *Holder) runs(peer wire.ID) bool {
	status := h.Live.Status(peer)
	return status == liveness.Alive || status == liveness.Suspect || h.links[peer] != nil
}

// isSilent implements memory.Node.Silent.
func (h *Holder) isSilent(peer wire.ID) bool {
	return h.Live.Status(peer) == liveness.Dead && !h.Live.Refuses(peer)
}

// rejectEvicted records the copies of an owner that is about to be evicted as lacking, unless it is gone.
func (h *Holder) rejectEvicted(owner gossipstate.ID, now time.Time) {
	for _, tt := range h.UserTopics() {
		if d, _, held := tt.State.Digest(owner); held && !IsGone(h.Live.Status(owner)) {
			h.count(countDropped, "replica_full")
			h.reject(tt, &d, owner, true, now)
		}
	}
}

// evict forgets owners early.
func (h *Holder) evict(owners []wire.ID) {
	now := h.env.Now()
	for _, owner := range owners {
		h.Life.Evict(owner, now)
		h.runLifetime(now)
		h.count(countForget, "no_room")
	}
}

// shrink releases the memory of forgotten owners. Go maps do not shrink by themselves.
func (h *Holder) shrink() {
	if !h.Memory.ShouldShrink(h.Live.Counters().Forgotten) {
		return
	}
	h.Live.Shrink()
	h.Admission.Shrink()
	h.Disk.Shrink()
	h.Contact.Shrink()
	for _, tt := range h.all {
		tt.State.Shrink()
		tt.items.Shrink()
		tt.compactEvidence()
	}
}

// Capacity returns how many new owners the topic would admit now.
func (v *View) Capacity(tt *Topic, now time.Time) int {
	return v.Admission.Capacity(v.Memory.Occupancy(tt.Name), now)
}

// spareMemory implements lifetime.Node.Spare.
func (h *Holder) spareMemory(topic string) int {
	smallest := h.Memory.Limit
	for _, member := range h.Members().State.Items() {
		if h.access.list.ReadOnly(member.Owner) || IsGone(h.Live.Status(member.Owner)) {
			continue
		}
		if !h.Lists.Lacks(member.Owner, topic) {
			smallest = limits.LowerBudget(smallest, h.Described(member.Owner, limits.Key))
		}
	}
	return h.Memory.Spare(topic, smallest)
}
