package lifetime

// This file keeps the writes on a restored disk from beating the values that the node wrote after the snapshot.

import (
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
)

// noteLoaded records how far the store had each owner's writes.
func (t *topic) noteLoaded() {
	for _, item := range t.state.Items() {
		put(&t.loaded, item.Owner, item.Version)
	}
	for _, p := range t.pins.byKey {
		put(&t.loaded, p.Owner, max(t.loaded[p.Owner], p.Entry.Version))
	}
}

// noteRecovered examines the values that this node has got back from a peer.
func (t *topic) noteRecovered(change *gossipstate.Result) {
	d, _, _ := t.state.Digest(t.cfg.Self)
	history := origin.HistoryOf(&d)
	for _, e := range change.Changed {
		mine := gossipstate.Record{Owner: t.cfg.Self, Entry: e}
		if !mine.Live() || writeOf(mine).Copy || !gossipstate.Shared(t.name, e.Key) {
			continue
		}
		if wasLost := history.SourceOf(e).Version > t.loaded[t.cfg.Self]; wasLost {
			t.dropOutdated(mine)
		}
	}
}

// dropOutdated removes the stored writes that beat a recovered value. This node already had them when it wrote the value,
// and would have counted on from their clocks unless they had been deleted and dropped by then.
//
// A store that was written after the restore may instead hold a concurrent write. That one goes too: keeping a deleted
// write would lose the key, while dropping a concurrent one lets the later of the two win.
func (t *topic) dropOutdated(mine gossipstate.Record) {
	isOutdated := func(r gossipstate.Record) bool {
		wasStored := r.Entry.Version <= t.loaded[r.Owner]
		return wasStored && writeOf(r).Ending() != origin.Freed && beatsNewer(r, mine)
	}
	for _, r := range t.state.Writers(mine.Entry.Key) {
		if isOutdated(r) {
			t.drop(r.Owner, Synced, keepAll)
		}
	}
	if p, pinned := t.pins.byKey[mine.Entry.Key]; pinned && !p.hasDispute() && isOutdated(p.Record) {
		t.unpin(p, Synced)
	}
}
