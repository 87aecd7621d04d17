package lifetime

// This file holds handovers: records that no shared key depends on a dropped copy any more. They are on the copy's own
// topic, so a node that gets one in a sync also gets the entries that replace the copy.

import (
	"cmp"
	"encoding/hex"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// HandoverPrefix begins the owned key of a handover. The dropped owner follows, in hex.
const HandoverPrefix = gossipstate.LayerPrefix + "handover/"

// maxHandovers is how many handovers an owner keeps on a topic, and how many count of another owner. They take about
// 2 MiB of memory. Guess.
const maxHandovers = 4096

// handover names a copy that was dropped, and when.
type handover struct {
	keeper.Notice
	// Binding is set if the owner was retired. No node keeps tombstones for it, so it must give the keys up if it returns.
	Binding bool
	Lineage wire.Lineage // of the copy

	by     wire.ID
	wait   *syncWait // nil until it has been published
	forked bool      // the owner's present state lacks some of the copy; set by bindingOf
}

type handovers struct {
	of           map[wire.ID][]handover // by the dropped owner
	count        map[wire.ID]int        // by publisher
	pending      map[wire.ID]handover   // that this node has yet to publish
	pendingSince time.Time
}

// IsHandover reports whether key holds a handover. Readers are not shown such keys.
func IsHandover(key string) bool { return strings.HasPrefix(key, HandoverPrefix) }

func handoverKey(owner wire.ID) string { return HandoverPrefix + hex.EncodeToString(owner[:]) }

// encode returns a byte of flags, the notice and the lineage.
func (h *handover) encode() []byte {
	flags := []byte{0}
	if h.Binding {
		flags[0] = 1
	}
	return slices.Concat(flags, keeper.EncodeNotices([]keeper.Notice{h.Notice}), []byte(h.Lineage))
}

func parseHandover(value []byte) (h handover, ok bool) {
	notices := keeper.ParseNotices(value[min(1, len(value)):])
	if len(notices) == 0 {
		return h, false
	}
	lineage := value[1+len(keeper.EncodeNotices(notices[:1])):]
	if len(lineage) > wire.MaxDigest {
		return h, false
	}
	return handover{Notice: notices[0], Binding: value[0]&1 != 0, Lineage: wire.Lineage(lineage)}, true
}

// includes reports whether the dropped copy had the writes that its owner had made up to a generation and version. A
// later generation lacks some if the owner was started from an older disk.
func (h *handover) includes(generation wire.Generation, version wire.Version) bool {
	dropped := wire.Digest{Generation: h.Generation, Version: h.Version, Lineage: h.Lineage}
	return generation <= h.Generation && version <= gossipstate.VersionAt(&dropped, generation)
}

// HasDropped implements gossipstate.Guard.
func (t *topic) HasDropped() bool { return len(t.handovers.of)+len(t.handovers.pending) > 0 }

// noteHandovers updates the index after a change of publisher's copy.
func (t *topic) noteHandovers(publisher wire.ID, change *gossipstate.Result, sender wire.ID) {
	for _, key := range change.Removed {
		t.unindexHandover(publisher, key)
	}
	for _, e := range change.Changed {
		t.unindexHandover(publisher, e.Key)
	}
	for _, e := range change.Changed {
		t.indexHandover(publisher, e, sender)
	}
}

func (t *topic) indexHandover(publisher wire.ID, e *wire.Entry, sender wire.ID) {
	if !strings.HasPrefix(e.Key, HandoverPrefix) || t.access.ReadOnly(publisher) {
		return
	}
	h, ok := parseHandover(e.Value)
	if !ok || e.Key != handoverKey(h.Owner) || t.handovers.count[publisher] >= maxHandovers {
		return
	}
	h.by, h.wait = publisher, &syncWait{done: true}
	if publisher != t.cfg.Self || sender != (wire.ID{}) {
		h.wait = t.awaitSync(sender)
	}
	put(&t.handovers.of, h.Owner, append(t.handovers.of[h.Owner], h))
	put(&t.handovers.count, publisher, t.handovers.count[publisher]+1)
}

// unindexHandover removes and returns the handover that publisher had under key.
func (t *topic) unindexHandover(publisher wire.ID, key string) (h handover, had bool) {
	digits, ok := strings.CutPrefix(key, HandoverPrefix)
	if !ok {
		return h, false
	}
	raw, err := hex.DecodeString(digits)
	if err != nil || len(raw) != len(wire.ID{}) {
		return h, false
	}
	x, owner := &t.handovers, wire.ID(raw)
	i := slices.IndexFunc(x.of[owner], func(h handover) bool { return h.by == publisher })
	if i < 0 {
		return h, false
	}
	h = x.of[owner][i]
	if x.of[owner] = slices.Delete(x.of[owner], i, i+1); len(x.of[owner]) == 0 {
		delete(x.of, owner)
	}
	if x.count[publisher]--; x.count[publisher] == 0 {
		delete(x.count, publisher)
	}
	return h, true
}

// knownHandovers returns the handovers of owner that were published, also by an owner that has been dropped since.
func (t *topic) knownHandovers(owner wire.ID) []handover {
	all := t.handovers.of[owner]
	if h := t.handovers.pending[owner]; h.wait != nil {
		return append(slices.Clip(all), h)
	}
	return all
}

// handoverOf returns a handover that covers an orphaned pin, or nil.
func (t *topic) handoverOf(p pin) *handover {
	if p.kind != orphaned {
		return nil
	}
	all := t.knownHandovers(p.Owner)
	for i := range all {
		h := &all[i]
		returned := h.At <= p.source.At || !h.Covers(p.source)
		if returned && !h.Binding {
			continue // others may have relied on the owner since
		}
		if h.includes(p.source.Generation, p.Entry.Version) {
			return h
		}
	}
	return nil
}

// implies reports whether h says all that other does.
func (h *handover) implies(other *handover) bool {
	return h.includes(other.Generation, other.Version) && (h.Binding || !other.Binding)
}

// queueHandover has this node publish h when its turn comes.
func (t *topic) queueHandover(h handover) {
	x := &t.handovers
	if old := x.pending[h.Owner]; t.cfg.Follower || old.implies(&h) || len(x.pending) >= maxHandovers {
		return
	}
	if len(x.pending) == 0 {
		x.pendingSince = t.now
	}
	put(&x.pending, h.Owner, h)
	t.pins.changed = true
}

// bindRetired makes the handovers of the owners binding that were retired after they had been forgotten.
func (t *topic) bindRetired() {
	if t.access.Empty() {
		return
	}
	bind := func(h handover) {
		if h.Binding || fateUnder(t.access, h.Owner) != keepRetired {
			return
		}
		if h.Binding = true; !t.isObsolete(h.Owner, h) {
			t.queueHandover(h)
		}
	}
	for _, h := range t.handovers.pending {
		bind(h)
	}
	for _, all := range t.handovers.of {
		for _, h := range all {
			bind(h)
		}
	}
}

// isObsolete reports whether a pending handover need not be published.
func (t *topic) isObsolete(owner wire.ID, h handover) bool {
	if _, held := t.state.Item(owner); held && h.wait == nil {
		return true // the owner has returned, and its keys were not adopted
	}
	return slices.ContainsFunc(t.handovers.of[owner], func(other handover) bool {
		return other.implies(&h) && !t.isPublisherSilent(&other)
	})
}

// isPublisherSilent reports whether the publisher of h has been silent for long. If it has lost writes before, some
// nodes hold a copy of it that lacks h.
func (t *topic) isPublisherSilent(h *handover) bool {
	return h.by != t.cfg.Self && keeper.LongSilent(t.node.Table.Heard(h.by), t.cfg.ForgetAfter, t.now)
}

// publishHandovers returns the mutations for the pending handovers whose keys all have successors on this node's disk.
func (t *topic) publishHandovers() []gossipstate.Mutation {
	x := &t.handovers
	before := len(x.pending)
	prune(&x.pending, t.isObsolete)
	t.pins.changed = t.pins.changed || len(x.pending) != before
	if len(x.pending) == 0 || t.pins.ended != nil {
		return nil
	}
	pinned := map[wire.ID]bool{}
	for _, p := range t.pins.byKey {
		if t.isRecent(p) {
			return nil // it may be the successor of another owner's entry
		}
		// A handover that has been published before waits only for the pins that it covers. Other pins may never be
		// adopted, and holders refuse a readmitted owner until that owner has seen the handover.
		if h := x.pending[p.Owner]; h.wait == nil || h.includes(p.source.Generation, p.Entry.Version) {
			pinned[p.Owner] = true
		}
	}
	owners := slices.SortedFunc(maps.Keys(x.pending), wire.ID.Compare)
	v := t.keeperView()
	if !t.hasTurn(v, wire.ID{}, "", x.pendingSince) {
		return nil
	}
	var ready []handover
	for _, owner := range owners {
		if h := x.pending[owner]; !pinned[owner] && !h.After(t.node.Stored()) {
			ready = append(ready, h)
		}
	}
	return t.fitHandovers(ready, min(maxHandovers, v.Quota.Entries/8))
}

// fitHandovers returns the mutations that add handovers to this node's own, of which the newest up to limit stay.
func (t *topic) fitHandovers(added []handover, limit int) (mutations []gossipstate.Mutation) {
	all := slices.Clone(added)
	if len(added) > 0 && t.handovers.count[t.cfg.Self]+len(added) > limit {
		for r := range t.state.ScanOwned(t.cfg.Self, HandoverPrefix, "") {
			if h, ok := parseHandover(r.Entry.Value); ok {
				all = append(all, h)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b handover) int { return cmp.Compare(a.At, b.At) })
	for i, h := range all {
		key, isNew, fits := handoverKey(h.Owner), t.handovers.pending[h.Owner] == h, len(all)-i <= limit
		switch {
		case isNew && fits:
			mutations = append(mutations, gossipstate.Mutation{Key: key, Value: h.encode()})
		case isNew:
			delete(t.handovers.pending, h.Owner)
		case !fits:
			mutations = append(mutations, gossipstate.Mutation{Key: key, Delete: true})
		}
	}
	return mutations
}
