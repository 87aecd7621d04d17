package lifetime

import (
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file keeps members that are away, or cannot store anything, from using up the memory of the others. For example:
//
//  1. Node A writes many keys, and is switched off.
//  2. B overwrites or deletes most of them. Only A can withdraw its old values, so B keeps them, and a tombstone for
//     each deleted one.
//  3. B runs short of memory. It drops A's copy, refuses it while A is away, and adopts the keys that are still valid.

// isUnwell reports whether another owner is unable to withdraw its values: it is not alive, lacks the topic, or cannot
// store state.
func (t *topic) isUnwell(owner wire.ID) bool {
	if owner == t.cfg.Self {
		return false
	}
	return t.node.Table.Status(owner) != liveness.Alive || t.node.Lacks(owner, t.name) || t.node.Peer(owner).Unstored
}

// shedCopies drops the copies of unwell owners that consist mostly of replaced or expired values, if memory is short.
// Only an owner can withdraw its overwritten values, and each deleted one takes a tombstone too. The holders adopt the
// remaining keys.
func (t *topic) shedCopies() {
	if !t.cfg.KeepsKeys || t == t.members || !t.node.Space(t.name).MemoryShort {
		return
	}
	for _, item := range t.state.Items() {
		if !t.isUnwell(item.Owner) {
			continue
		}
		d, _, _ := t.state.Digest(item.Owner)
		if waste, bytes := t.wasteOf(&d); bytes > max(t.spare(), minTombstones*TombstoneBytes, gossipstate.Footprint(&d)/2) {
			t.drop(item.Owner, Silent, keepAll)
			c := t.noteRefused(&d, waste)
			c.shed, c.last = true, t.now
		}
	}
}

// wasteOf returns the overwritten, deleted and expired values in the copy with digest d, and estimates their memory.
func (t *topic) wasteOf(d *wire.Digest) (waste []sourced, bytes int) {
	history := origin.HistoryOf(d)
	for _, r := range t.sharedEntries(d.Owner) {
		if !r.Live() || !t.isDecided(r) {
			continue
		}
		if t.expired(r.Entry) || t.state.Get(r.Entry.Key) != r {
			waste = append(waste, sourced{r, history.SourceOf(r.Entry)})
			bytes += TombstoneBytes + len(r.Entry.Value)
		}
	}
	return waste, bytes
}

// Behind returns, sorted, the members that have been out of contact for so long that they have missed a dropped
// tombstone.
func (e *Engine) Behind() (members []wire.ID) {
	for id, p := range e.progress {
		upTo := later(p.settled(), earlier(p.heard, e.started))
		if status := e.node.Table.Status(id); status == 0 || (status == liveness.Alive && e.now.Sub(upTo) <= 3*e.settleTime()) {
			continue
		}
		missed := func(t *topic) bool { return t.newestDropped.After(upTo) && !e.node.Lacks(id, t.name) }
		if slices.ContainsFunc(e.sorted, missed) {
			members = append(members, id)
		}
	}
	slices.SortFunc(members, wire.ID.Compare)
	return members
}
