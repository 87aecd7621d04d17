package lifetime

// This file keeps the writes on a restored disk from beating the values that the node wrote after the snapshot.

import (
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// oldDisk describes the store on which this node has started, which may be a snapshot.
//
// Recovered writes are stored before the outdated copies and pins leave the store. A crash in between leaves a store that
// mixes the snapshot with later writes. The versions are stored for that time, to tell the two apart.
type oldDisk struct {
	versions map[wire.ID]wire.Version // how far it had each owner's writes
	mixed    bool                     // a recovery has begun, and the batch after it is not stored yet
}

// examineDisk follows the loading of the copies and pins.
func (t *topic) examineDisk() {
	if t.oldDisk.mixed {
		t.noteMixedDisk()
		for _, mine := range t.sharedEntries(t.cfg.Self) {
			t.noteRecovered(mine.Entry)
		}
		return
	}
	versions := map[wire.ID]wire.Version{}
	for _, p := range t.pins.byKey {
		versions[p.Owner] = max(versions[p.Owner], p.Entry.Version)
	}
	delete(versions, t.cfg.Self)
	for _, item := range t.state.Items() { // pins are stored first, so they can be ahead of a copy
		versions[item.Owner] = item.Version
	}
	t.oldDisk.versions = versions
}

// noteMixedDisk must be called before recovered writes are stored.
func (t *topic) noteMixedDisk() {
	if len(t.oldDisk.versions) > 0 {
		t.oldDisk.mixed, t.pins.endedAt = true, t.now
		t.pins.changed, t.mustSave = true, true
	}
}

// noteRecovered examines an entry that this node may have got back from a peer.
func (t *topic) noteRecovered(e *wire.Entry) {
	mine := gossipstate.Record{Owner: t.cfg.Self, Entry: e}
	if !mine.Live() || writeOf(mine).Copy || !gossipstate.Shared(t.name, e.Key) {
		return
	}
	d, _, _ := t.state.Digest(t.cfg.Self)
	switch source := origin.HistoryOf(&d).SourceOf(e); {
	case source.Version <= t.oldDisk.versions[t.cfg.Self]: // the snapshot had it
	case source.Generation == t.node.Self.Generation: // it was written after the restore
	default:
		t.dropOutdated(mine)
	}
}

// dropOutdated removes the stored writes that beat a recovered value. This node already had them when it wrote the value,
// and would have counted on from their clocks unless they had been deleted and dropped by then.
//
// A store that was written after the restore may instead hold a concurrent write. That one goes too: keeping a deleted
// write would lose the key, while dropping a concurrent one lets the later of the two win.
func (t *topic) dropOutdated(mine gossipstate.Record) {
	isOutdated := func(r gossipstate.Record) bool {
		wasStored := r.Entry.Version <= t.oldDisk.versions[r.Owner]
		return wasStored && writeOf(r).Ending() != origin.Freed && beatsNewer(r, mine)
	}
	for _, r := range t.state.Writers(mine.Entry.Key) {
		if isOutdated(r) {
			t.drop(r.Owner, Synced, keepAll)
		}
	}
	if p, pinned := t.pins.byKey[mine.Entry.Key]; pinned && !p.hasDispute() && isOutdated(p.Record) {
		t.unpinDeleted(p)
	}
}
