// This file reports on the memory budget: in the log, and to the owners whose state this node rejects.

package holder

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/limits"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/memory"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// warningInterval is the shortest time between two log lines about the start of one condition. Guess.
const warningInterval = time.Minute

// warning decides when the start and the end of a condition are logged.
type warning struct {
	active bool
	raised time.Time
}

// update reports whether to log that the condition has begun, or that it has ended.
func (w *warning) update(holds bool, now time.Time) (begun, ended bool) {
	begun, ended = holds && !w.active && now.Sub(w.raised) >= warningInterval, !holds && w.active
	if begun {
		w.raised = now
	}
	w.active = begun || holds && w.active
	return begun, ended
}

// memoryWarnings holds the conditions that warnOfMemory logs.
type memoryWarnings struct{ refusing, refusedBy, nearlyFull warning }

// FullMember is a member whose memory for state is full.
type FullMember struct {
	ID    wire.ID
	Name  string
	Limit uint64 // bytes
}

// RefusingMembers lists the running members that refuse this node's state, sorted by owner.
func (v *View) RefusingMembers() (members []FullMember) {
	for owner, limit := range v.reports.Refusing {
		if status := v.Live.Status(owner); status == liveness.Alive || status == liveness.Suspect {
			members = append(members, FullMember{ID: owner, Name: string(v.Described(owner, KeyName)), Limit: limit})
		}
	}
	return members
}

// memoryHint names the setting for both the operator of a node and the author of a program.
const memoryHint = "raise state.max_memory (replica.Config.MaxMemory in Go), or delete keys"

// warnOfMemory logs the conditions that have begun or ended since the last call.
func (h *Holder) warnOfMemory(lacking []gossipstate.ID, now time.Time) {
	m, used, limit := &h.warnings, h.Memory.Footprint(), h.Memory.Limit
	if begun, _ := m.nearlyFull.update(limits.Nearly(used, limit), now); begun && len(lacking) == 0 {
		h.driver.Log(Warn, "state memory is nearly full: "+memoryHint, "used_bytes", used, "limit_bytes", limit)
	}
	switch begun, ended := m.refusing.update(len(lacking) > 0, now); {
	case begun:
		h.driver.Log(Warn, "state memory is full, so this node refuses updates of other nodes: "+memoryHint,
			"used_bytes", used, "limit_bytes", limit, "owners", len(lacking), "first", h.env.Name(lacking[0]))
	case ended:
		h.driver.Log(Info, "this node no longer refuses updates for lack of memory", "used_bytes", used, "limit_bytes", limit)
	}
	members := h.RefusingMembers()
	switch begun, ended := m.refusedBy.update(len(members) > 0, now); {
	case begun:
		h.driver.Log(Warn, "members refuse this node's writes because their state memory is full; on those members, "+memoryHint,
			"members", len(members), "first", h.env.Name(members[0].ID), "name", members[0].Name)
	case ended:
		h.driver.Log(Info, "no member refuses this node's writes any more")
	}
}

// LackingOwners lists the owners whose newest state this node lacks because it does not fit, the longest-lived first.
func (v *View) LackingOwners(now time.Time) (owners []gossipstate.ID) {
	return v.Memory.LackingOwners(func(topic string, d *gossipstate.Digest) bool {
		why := v.Refusal(v.topics[topic], &wire.Update{Digest: *d}, Arrival{}, now)
		return (why != "" && why != lifetime.Obsolete) || v.Life.IsDropped(topic, d)
	}, now)
}

// checkMemory reports what is refused for lack of memory, here and at other members, and pulls the copies that fit again.
func (h *Holder) checkMemory(now time.Time) {
	lacking := h.LackingOwners(now)
	h.Memory.ExpireRejected(func(r memory.Request, d *gossipstate.Digest) {
		h.reserveMemory(h.topics[r.Topic], d, Arrival{From: r.From}, now)
	}, now)
	if h.Me.Writable() {
		if change := h.reports.Update(h.Memory.Limit, lacking, now); change != nil {
			if _, err := h.Commit(h.Members(), change, now); err != nil {
				h.driver.Log(Debug, "cannot publish which owners this node refuses; it will try again", "error", err)
			}
		}
	}
	h.warnOfMemory(lacking, now)
	h.warnOfQuotas(now)
	for _, c := range h.Memory.TakeFitting() {
		h.requestPull(h.topics[c.Topic], c.Owner, c.From, now)
	}
}
