// This file holds the peer's side of recovery; recovery.go holds the owner's. A replica that holds writes which their owner has lost
// refuses the owner's newer digests and pulls from the owner itself. The request names the version that the replica holds, so the owner
// fetches that version and merges it. After a fork the owner has that version too, so the request names version 0 instead.

package holder

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/contact"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// scheduleRecovery schedules a pull from the owner of d, which was refused because it lacks writes that this replica holds.
func (h *Holder) scheduleRecovery(tt *Topic, d *gossipstate.Digest, now time.Time) {
	h.count(countDropped, "diverged")
	if h.cfg.ReadsOnly {
		return // its next sync shows whether its member has those writes: see discardDiverged
	}
	held, _ := tt.State.Item(d.Owner)
	key, forked := tt.Key(d.Owner), gossipstate.Includes(d, held.Generation, held.Version)
	if h.pulls.Request(h.PolicyView(now), key, d.Owner, now) && h.pulls.Diverged(key, d, forked, now) {
		h.driver.Log(Debug, "a member has lost writes that this node holds; handing them back", "peer", h.env.Name(d.Owner), "topic", tt.Name)
	}
}

// awaitsOwner reports whether this member must return its copy to the running owner of d, because the lineage of d cannot tell
// whether it includes that copy. Shared keys would be pinned, but only their owner can keep owned ones.
func (h *Holder) awaitsOwner(tt *Topic, d *gossipstate.Digest) bool {
	held, isHeld := tt.State.Item(d.Owner)
	switch {
	case !isHeld, held.Generation >= d.Generation, !gossipstate.Omits(d, held.Generation, held.Version):
		return false
	case d.Owner == h.Self, h.follows():
		return false
	}
	if known, _ := h.Members().State.Item(d.Owner); known.Generation >= d.Generation && IsGone(h.Live.Status(d.Owner)) {
		return false
	}
	return slices.ContainsFunc(tt.State.ListOwned(d.Owner, gossipstate.OwnedPrefix), func(r gossipstate.Record) bool {
		return r.Live() && !gossipstate.Internal(r.Entry.Key)
	})
}

// discardDiverged drops the copy of owner if err shows that a member's copy lacks some of its writes, and reports whether it did.
// It is for a node that returns no lost writes, and would otherwise never agree with the members again.
func (h *Holder) discardDiverged(topic string, owner wire.ID, err error, now time.Time) bool {
	if !errors.Is(err, gossipstate.ErrDiverged) {
		return false
	}
	h.Life.Discard(topic, owner, now)
	h.runLifetime(now)
	return true
}

// pullWithheld requests the snapshot of a current peer that has not sent its new generation in a complete sync. The peer has
// lost writes that this node holds, and would wait for them.
func (s *Sync) pullWithheld(tt *Topic) {
	h := s.h
	held, isHeld := tt.State.Item(s.peer)
	running, _ := h.Members().State.Item(s.peer)
	if !isHeld || held.Generation >= running.Generation || s.TheirContact(tt.Name) != contact.Current {
		return
	}
	if equal, err := s.Agrees(tt.Name); equal || err != nil {
		return
	}
	if h.requestPull(tt, s.peer, s.peer, h.env.Now()) {
		h.pulls.WantSnapshot(tt.Key(s.peer))
	}
}

// withoutRefused removes from a difference the owners of which the peer holds a refused digest.
func withoutRefused(refused []wire.Item, k *reconcile.Sketch, onlyOurs []wire.Item, onlyTheirs []uint64) ([]wire.Item, []uint64) {
	for i := range refused {
		if at := slices.Index(onlyTheirs, k.Hash(&refused[i])); at >= 0 {
			onlyTheirs = slices.Delete(onlyTheirs, at, at+1)
			onlyOurs = slices.DeleteFunc(onlyOurs, func(it wire.Item) bool { return it.Owner == refused[i].Owner })
		}
	}
	return onlyOurs, onlyTheirs
}

// wantsWithoutRefused removes the wants that the peer, which holds offered, would answer with a refused digest.
func wantsWithoutRefused(refused []wire.Item, wants []wire.Want, offered []wire.Item) []wire.Want {
	for _, it := range refused {
		if slices.Contains(offered, it) {
			wants = slices.DeleteFunc(wants, func(w wire.Want) bool { return w.Owner == it.Owner })
		}
	}
	return wants
}

// A replica that holds an owner's lost writes may be unable to dial that owner, or may reach another process with the same key. It
// then names the owner in a key on members, and the owner dials it instead.

const (
	// KeyHolds lists the owners, 32 bytes each, whose lost writes a member holds and could not return.
	KeyHolds = "recovery/holds"
	// maxHolds is how many owners that key names, and how many holders an owner keeps track of. Guess.
	maxHolds = 16
	// holdsAfter is how many pulls from the owner must have begun before it is named. The first one only makes the owner fetch.
	holdsAfter = 3
)

// lostHolder is a member that claims to hold writes which this node has lost.
type lostHolder struct {
	due     time.Time // of the next attempt to sync with it
	backoff time.Duration
}

// announceHolds keeps this node's KeyHolds up to date. Normally the node holds no lost writes, and nothing is written.
func (h *Holder) announceHolds(now time.Time) {
	if !h.Me.Writable() || h.Disk.Fault() != nil {
		return
	}
	owners := h.pulls.Unreturned(holdsAfter)
	var value []byte
	for _, owner := range owners[:min(len(owners), maxHolds)] {
		value = append(value, owner[:]...)
	}
	if bytes.Equal(value, h.Described(h.Self, KeyHolds)) {
		return
	}
	if _, err := h.Commit(h.Members(), []gossipstate.Mutation{{Key: KeyHolds, Value: value, Delete: value == nil}}, now); err != nil {
		h.driver.Log(Warn, "cannot announce whose lost writes this node holds", "error", err)
	}
}

// noteHolder reads member's KeyHolds after its copy on members has changed.
func (h *Holder) noteHolder(member gossipstate.ID) {
	holders := h.recovery.holders
	switch {
	case !h.holdsOurs(member):
		delete(holders, member)
	case holders[member] == nil && len(holders) < policy.Share(h.Established(member), maxHolds):
		holders[member] = &lostHolder{}
	}
}

// holdsOurs reports whether member names this node in its KeyHolds.
func (h *Holder) holdsOurs(member gossipstate.ID) bool {
	for owner := range slices.Chunk(h.Described(member, KeyHolds), len(member)) {
		if bytes.Equal(owner, h.Self[:]) {
			return true
		}
	}
	return false
}

// visitHolders connects to the holders that are due. The sync with each shows what this node has lost.
func (h *Holder) visitHolders(now time.Time) {
	for _, member := range slices.SortedFunc(maps.Keys(h.recovery.holders), wire.ID.Compare) {
		visit := h.recovery.holders[member]
		h.noteHolder(member) // it may have been forgotten
		if !h.Me.Writable() || now.Before(visit.due) || h.Live.Status(member) != liveness.Alive {
			continue
		}
		visit.backoff = min(max(2*visit.backoff, policy.PullBackoffMin), policy.PullBackoffMax)
		visit.due = now.Add(visit.backoff)
		if l := h.links[member]; l != nil {
			l.WantSync(now)
		} else {
			h.driver.Dial(member)
		}
	}
}

// UnreachedHolders returns, sorted, the live members that still hold this node's lost writes after several attempts to fetch them.
func (v *View) UnreachedHolders() []gossipstate.ID {
	var peers []gossipstate.ID
	for member, visit := range v.recovery.holders {
		if visit.backoff > 2*policy.PullBackoffMin && v.Live.Status(member) == liveness.Alive {
			peers = append(peers, member)
		}
	}
	slices.SortFunc(peers, wire.ID.Compare)
	return peers
}
