package lifetime

import (
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file keeps the members that are away, or cannot store anything, from taking the memory of the others.

// isUnwell reports whether another owner cannot withdraw its values.
func (t *topic) isUnwell(owner wire.ID) bool {
	if owner == t.cfg.Self {
		return false
	}
	return t.node.Table.Status(owner) != liveness.Alive || t.node.Lacks(owner, t.name) || t.node.Peer(owner).Unstored
}

// shedCopies drops the copies of unwell owners that are mostly waste, if memory is short. Only an owner can withdraw its
// overwritten values, and each deleted one takes a tombstone too. The holders adopt the remaining keys.
func (t *topic) shedCopies() {
	if !t.cfg.Trusted || t == t.members || !t.node.Space(t.name).MemoryShort {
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

// wasteOf returns the overwritten, deleted and expired values in the copy under d, and estimates their memory.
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

// Behind returns, sorted, the members that have been out of touch since before a tombstone that has been dropped.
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
