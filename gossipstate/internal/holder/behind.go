// This file lets a member announce that it cannot keep up, and reads such announcements.
//
// Other holders assume that a running member has stored a change after a minute, and then drop what that change has replaced. A
// member for which that is not true says so in a key on members, and the others keep waiting for it.

package holder

import (
	"fmt"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/limits"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/memory"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// keyBehind, on members, holds the generation of a process that cannot fetch or store a topic, and is empty otherwise.
	keyBehind = "announce/behind"
	// noRoomSuffix follows that generation if the process only lacks the quota to adopt its orphans.
	noRoomSuffix = " no-room"
	// behindAfter is how long that must last before it is announced: half of the minute after which a change settles.
	behindAfter = 30 * time.Second
)

func behindValue(g wire.Generation, suffix string) string { return fmt.Sprint(uint64(g)) + suffix }

// LifetimePeer returns what a member has published about itself.
func (v *View) LifetimePeer(member wire.ID) lifetime.Peer {
	if v.Reads() {
		return lifetime.Peer{Reviews: true, Settles: true} // as is every member that serves readers
	}
	var p lifetime.Peer
	if isMaintained := v.Lists.List(member) != nil; isMaintained { // otherwise an earlier program may have stored the features
		advertised := v.Described(member, limits.Key)
		p.Reviews = limits.HasFeature(advertised, limits.Reviews)
		p.Settles = p.Reviews || limits.HasFeature(advertised, limits.Settles)
	}
	if announced := string(v.Described(member, keyBehind)); announced != "" {
		process, _ := v.Members().State.Item(member)
		p.Unstored = announced == behindValue(process.Generation, "")
		p.NoRoom = announced == behindValue(process.Generation, noRoomSuffix)
	}
	p.Behind = p.Unstored || len(v.Described(member, memory.KeyFull)) > 0
	return p
}

// announceBehind keeps this node's keyBehind up to date.
func (h *Holder) announceBehind(now time.Time) {
	if !h.cfg.KeepsKeys || !h.Me.Writable() {
		return
	}
	var value string
	switch {
	case h.cannotStore(now), h.cannotStoreOrphans(), h.cannotFetch(now):
		value = behindValue(h.Me.Generation, "")
	case h.Life.LacksRoom():
		value = behindValue(h.Me.Generation, noRoomSuffix)
	}
	if value != string(h.Described(h.Self, keyBehind)) {
		_ = h.Announce(keyBehind, value, now) // the next call tries again
	}
}

// cannotStore reports whether writes to the disk have been failing for behindAfter.
func (h *Holder) cannotStore(now time.Time) bool {
	since := h.Disk.FailingSince()
	return !since.IsZero() && now.Sub(since) > behindAfter
}

// cannotStoreOrphans reports whether a fault of the disk keeps this node from adopting values. Other nodes would give those up.
func (h *Holder) cannotStoreOrphans() bool {
	return h.Disk.Fault() != nil && slices.ContainsFunc(h.names, func(name string) bool { return h.Life.Orphans(name) > 0 })
}

// cannotFetch reports whether this node has not fetched some topic within behindAfter of its start.
func (h *Holder) cannotFetch(now time.Time) bool {
	switch {
	case now.Sub(h.began) <= behindAfter:
		return false
	case slices.ContainsFunc(h.names, h.Life.Stale): // it has the changes, and only waits for a review
		return false
	}
	return slices.ContainsFunc(h.names, h.Contact.Unsynced)
}
