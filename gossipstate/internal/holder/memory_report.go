// This file reports on the memory budget: in the log, and to the owners whose state this node rejects.

package holder

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Nearly reports whether four fifths of limit are used.
func Nearly(used, limit int) bool { return used >= limit-limit/5 }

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

// keyFull is the key on members under which a node names the owners whose state it refuses. It exists only while there are any.
// The value is the node's memory budget in bytes (8, big-endian), followed by the first bytes of each owner, sorted.
const keyFull = "node.full"

const (
	fullLimitBytes = 8
	fullOwnerBytes = 8  // of an owner's key; a collision only causes a false warning
	maxFullOwners  = 32 // keeps the value small, since it must fit on other full nodes

	// A node changes keyFull at most fullBurst times in a row, and then once every fullEvery. Guesses.
	fullBurst = 6
	fullEvery = 30 * time.Second
)

// encodeFull returns the value of keyFull for the first maxFullOwners of owners, or nil if there are none.
func encodeFull(limit int, owners []gossipstate.ID) []byte {
	if len(owners) == 0 {
		return nil
	}
	value := binary.BigEndian.AppendUint64(nil, uint64(limit))
	for _, owner := range slices.SortedFunc(slices.Values(owners[:min(len(owners), maxFullOwners)]), gossipstate.ID.Compare) {
		value = append(value, owner[:fullOwnerBytes]...)
	}
	return value
}

// fullNames reports whether a value of keyFull names owner, and returns the memory budget in it. A malformed value names no owner.
func fullNames(value []byte, owner gossipstate.ID) (limit uint64, named bool) {
	size := len(value) - fullLimitBytes
	if size <= 0 || size%fullOwnerBytes != 0 || size > maxFullOwners*fullOwnerBytes {
		return 0, false
	}
	for prefix := range slices.Chunk(value[fullLimitBytes:], fullOwnerBytes) {
		if bytes.Equal(prefix, owner[:fullOwnerBytes]) {
			return binary.BigEndian.Uint64(value), true
		}
	}
	return 0, false
}

// memoryReport decides what to log and to publish about full memory budgets, on this node and on others.
type memoryReport struct {
	fullMembers map[gossipstate.ID]bool // members whose keyFull named this node when it last changed
	scanned     bool                    // the members that were loaded from disk have been checked for keyFull
	publishes   *rate.Limiter           // changes of this node's keyFull

	refusing, refusedBy, nearlyFull warning
}

func newMemoryReport() memoryReport {
	return memoryReport{fullMembers: map[gossipstate.ID]bool{}, publishes: rate.NewLimiter(rate.Every(fullEvery), fullBurst)}
}

// memberChanged checks whether owner's keyFull names this node. Call it when owner's copy on the members topic has changed.
func (m *memoryReport) memberChanged(h *Holder, owner gossipstate.ID) {
	if _, named := fullNames(h.Described(owner, keyFull), h.Self); named {
		m.fullMembers[owner] = true
	}
}

// FullMember is a member whose memory for state is full.
type FullMember struct {
	ID    wire.ID
	Name  string
	Limit uint64 // bytes
}

// RefusingMembers lists the running members whose keyFull names this node, sorted by owner.
func (h *Holder) RefusingMembers() (members []FullMember) {
	m := &h.report
	if !m.scanned {
		m.scanned = true
		for _, item := range h.Members().State.Items() {
			m.memberChanged(h, item.Owner)
		}
	}
	for _, owner := range slices.SortedFunc(maps.Keys(m.fullMembers), gossipstate.ID.Compare) {
		limit, named := fullNames(h.Described(owner, keyFull), h.Self)
		switch status := h.Live.Status(owner); {
		case !named:
			delete(m.fullMembers, owner)
		case status == liveness.Alive || status == liveness.Suspect:
			members = append(members, FullMember{ID: owner, Name: string(h.Described(owner, KeyName)), Limit: limit})
		}
	}
	return members
}

// update returns the change that makes this node's keyFull name the lacking owners. It returns nil if the key is up to date, or if the
// rate limit allows no change now.
func (m *memoryReport) update(h *Holder, limit int, lacking []gossipstate.ID, now time.Time) []gossipstate.Mutation {
	value := encodeFull(limit, lacking)
	if bytes.Equal(value, h.Described(h.Self, keyFull)) || !m.publishes.AllowN(now, 1) {
		return nil
	}
	return []gossipstate.Mutation{{Key: keyFull, Value: value, Delete: value == nil}}
}

// memoryHint names the setting for both the operator of a node and the author of a program.
const memoryHint = "raise state.max_memory (replica.Config.MaxMemory in Go), or delete keys"

// warn logs the conditions that have begun or ended since the last call.
func (m *memoryReport) warn(h *Holder, limit int, lacking []gossipstate.ID, now time.Time) {
	used := h.Footprint()
	if begun, _ := m.nearlyFull.update(Nearly(used, limit), now); begun && len(lacking) == 0 {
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
func (h *Holder) LackingOwners(now time.Time) (owners []gossipstate.ID) {
	h.memory.pruneLacking(h, func(tt *Topic, d *gossipstate.Digest) bool {
		why := h.Refusal(tt, &wire.Update{Digest: *d}, Arrival{}, now)
		return (why != "" && why != lifetime.Obsolete) || h.Life.IsDropped(tt.Name, d)
	}, now)
	for _, key := range h.memory.lackingByAge(h) {
		owners = append(owners, key.Owner)
	}
	return slices.Compact(owners)
}

// checkMemory reports what is refused for lack of memory, here and at other members, and pulls the copies that fit again.
func (h *Holder) checkMemory(now time.Time) {
	lacking := h.LackingOwners(now)
	h.expireRejected(now)
	if h.Me.Writable() {
		if change := h.report.update(h, h.memory.limit, lacking, now); change != nil {
			if _, err := h.Commit(h.Members(), change, now); err != nil {
				h.driver.Log(Debug, "cannot publish which owners this node refuses; it will try again", "error", err)
			}
		}
	}
	h.report.warn(h, h.memory.limit, lacking, now)
	h.warnOfQuotas(now)
	for _, c := range h.memory.takeFitting(h) {
		h.requestPull(h.topics[c.Topic], c.Owner, c.from, now)
	}
}
