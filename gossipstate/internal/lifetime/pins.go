package lifetime

// This file pins entries that would leave the merged view without a successor. An entry and its successor belong to
// different owners, so they travel separately, and the access list can overtake both.

import (
	"bytes"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// adoptStep spaces the holders' turns to adopt an orphan. Guess: longer than a rumor and a pull take.
const adoptStep = 2 * time.Second

// pinKind says why an entry has left the merged view. The values are stored.
type pinKind uint8

const (
	replaced pinKind = iota // its owner gave it up, so it has or had a successor
	orphaned                // its copy was dropped, or a write rule hides it; a permitted holder adopts it
)

type pin struct {
	sourced
	kind  pinKind
	since time.Time
	// unnamed is set if an adopted copy must not name the source; see sourceFor.
	unnamed bool
	dispute dispute
}

// footprint returns about how many bytes of memory p takes.
func (p pin) footprint() int64 { return int64(TombstoneBytes + len(p.Entry.Value)) }

type pins struct {
	byKey   map[string]pin
	ended   map[string]pin // stay in the store until their successors are there too
	endedAt time.Time
	changed bool // since the last Save

	// These describe the change in progress.
	fresh  []string                      // the keys that it has pinned
	ruling bool                          // it sets the write rules, and so moves entries out of the state and back
	off    bool                          // it pins nothing
	keeps  func(gossipstate.Record) bool // whether a value is to stay; nil in a change by the owner

	adopting, noRoom      bool
	nextReview, nextAdopt time.Time
}

// rest is the pause after a pass over all pins, so that many of them take only a few percent of a core. Guess.
func (p *pins) rest() time.Duration { return time.Duration(len(p.byKey)) * 50 * time.Microsecond }

// Hold implements gossipstate.Guard.
func (t *topic) Hold(shown, winner gossipstate.Record) gossipstate.Record {
	key := shown.Entry.Key
	if p, pinned := t.pins.byKey[key]; pinned {
		if loading := t.access != nil && !t.ruled; loading || !succeeds(winner, shown) || p.disputes(winner) {
			return shown
		}
		t.endPin(key)
		return gossipstate.Record{}
	}
	t.noteYielded(shown, winner)
	if !shown.Live() && winner.Entry == nil && t.pins.keeps == nil {
		t.newestDropped = later(t.newestDropped, t.writtenAt(shown.Entry))
	}
	if t.pins.off || succeeds(winner, shown) || createdAgain(winner, shown) {
		return gossipstate.Record{}
	}
	if shown.Live() && !t.stillValid(shown) {
		mayHide := winner.Entry != nil || t.hidesOlder(shown) || t.absenteeMayHavePredecessor(shown)
		if !mayHide && !t.expired(shown.Entry) {
			return gossipstate.Record{} // otherwise a revoked member could leave any number of tombstones to adopt
		}
		shown = t.tombstoneOf(shown)
	}
	if !t.worthPinning(shown, winner) {
		return gossipstate.Record{}
	}
	put(&t.pins.byKey, key, pin{sourced: sourced{Record: shown}})
	t.pins.changed, t.pins.fresh = true, append(t.pins.fresh, key)
	return shown
}

// absenteeMayHavePredecessor reports whether a holder that is away may still have a value that r has replaced.
func (t *topic) absenteeMayHavePredecessor(r gossipstate.Record) bool {
	if r.Entry.Clock == 1 {
		return false
	}
	for id, p := range t.progress {
		if p.away && id != r.Owner && !t.node.Lacks(id, t.name) {
			return true
		}
	}
	return false
}

// succeeds reports whether winner stands for the same write as shown, or for a later one.
func succeeds(winner, shown gossipstate.Record) bool {
	if winner.Entry == nil {
		return false
	}
	order := writeOf(winner).CompareOrigin(writeOf(shown))
	if winner.Live() || !shown.Live() {
		return order >= 0 || isRestored(winner.Entry, shown.Entry)
	}
	if writeOf(winner).Ending() == origin.Lapsed {
		// Before the value's expiry, such a tombstone only shows that one holder could not verify its copy.
		hadExpired := shown.Entry.Expires != 0 && shown.Entry.Expires <= winner.Entry.Written
		return order > 0 || (order == 0 && hadExpired)
	}
	return order > 0 && !winner.Withdrawn() // a withdrawal only shows that there is a successor somewhere
}

// isRestored reports whether a and b are one value, which a restore has signed a second time.
func isRestored(a, b *wire.Entry) bool {
	return !a.Tombstone && !b.Tombstone && a.Clock == b.Clock && a.Written == b.Written && bytes.Equal(a.Value, b.Value)
}

// createdAgain reports whether winner is a newer value than shown although its clock is lower. Before release 0.6,
// clocks count from 1 again once the tombstones of a key are gone.
func createdAgain(winner, shown gossipstate.Record) bool {
	return winner.Live() && winner.Owner == shown.Owner && winner.Entry.Version > shown.Entry.Version && !isNewer(shown, winner)
}

// Install installs a change of this node. It pins nothing, unless other nodes have caused it: it merges lost
// writes that were recovered from a peer, or gives up keys whose successors may not have arrived yet.
func (e *Engine) Install(name string, p *gossipstate.Pending, recovered bool) (result gossipstate.Result) {
	t := e.topics[name]
	if recovered || t.own.yielding {
		return t.state.Install(p)
	}
	t.unguarded(func() { result = t.state.Install(p) })
	return result
}

// stillValid reports whether a value has neither expired nor been removed by an operator.
func (t *topic) stillValid(r gossipstate.Record) bool {
	switch {
	case t.expired(r.Entry):
		return false
	case t.pins.keeps != nil && !t.pins.keeps(r):
		return false
	}
	return t.access == nil || t.access.Honors(r.Author(), r.Entry.Key)
}

func (t *topic) expired(e *wire.Entry) bool {
	return e.Expires != 0 && e.Expires <= t.wall() && !t.clock().Unchecked
}

// tombstoneOf returns a tombstone that hides what the value r hid.
func (t *topic) tombstoneOf(r gossipstate.Record) gossipstate.Record {
	e := r.Entry
	return gossipstate.Record{Owner: r.Owner, Entry: &wire.Entry{
		Key: e.Key, Version: e.Version, Clock: e.Clock, Tombstone: true, Written: t.wall(),
		Ext: writeOf(r).MarkEnded(e.Ext, origin.Lapsed),
	}}
}

// worthPinning reports whether some reader would notice the loss of shown, which has no successor.
func (t *topic) worthPinning(shown, winner gossipstate.Record) bool {
	switch {
	case shown.Live():
		return true
	case succeeds(winner, shown), writeOf(shown).Ending() == origin.Freed:
		return false
	case t.hidesOlder(shown):
		return true
	case t.pins.keeps == nil:
		return false // its owner has dropped it
	case winner.Entry != nil, t.pins.ruling:
		return true // another holder may still have the value that it has ended
	}
	return !t.cfg.Follower && t.isAwaited(shown.Entry)
}

// pinning runs a change that is not an update. It pins the values for which keeps is false only as tombstones.
func (t *topic) pinning(keeps func(gossipstate.Record) bool, change func()) {
	held := t.pinsWhere(t.isHeld)
	t.pins.keeps = keeps
	change()
	t.pins.keeps = nil
	for _, was := range held {
		if p, pinned := t.pins.byKey[was.Entry.Key]; pinned && !t.isHeld(p) && keeps(p.Record) {
			p.kind = orphaned
			t.setPin(p, Synced)
		}
	}
}

// isHeld reports whether p is still among the entries of the merged view, as in a dispute.
func (t *topic) isHeld(p pin) bool { return slices.Contains(t.state.Writers(p.Entry.Key), p.Record) }

// stampPins completes the pins that the latest change has made. former is the digest of the copy that it has replaced, if
// any. A pinned tombstone is always to be adopted. stampPins reports whether the change has pinned a value.
func (t *topic) stampPins(kind pinKind, former *wire.Digest) (values bool) {
	for _, key := range t.pins.fresh {
		p, pinned := t.pins.byKey[key]
		if !pinned {
			continue
		}
		d, _, _ := t.state.Digest(p.Owner)
		lostWithDisk := t.lostWithDisk(p.Record, former, &d)
		if p.Owner == former.Owner {
			d = *former
		}
		if p = t.newPin(p.Record, kind, &d); lostWithDisk {
			p.kind = orphaned // see marksOfHeld
		}
		t.pins.byKey[key], values = p, values || p.Live()
		t.hurryReview()
	}
	t.pins.fresh = nil
	return values
}

// lostWithDisk reports whether r is missing from its owner's current copy although the owner has never given it up.
func (t *topic) lostWithDisk(r gossipstate.Record, former, current *wire.Digest) bool {
	switch {
	case current.Lineage == "":
		return false
	case r.Owner == former.Owner && gossipstate.Includes(current, former.Generation, former.Version):
		return false // the owner has built on the copy that had r
	case current.Floor >= r.Entry.Version:
		return false
	}
	return !t.accountsFor(r.Owner, r)
}

func (t *topic) newPin(r gossipstate.Record, kind pinKind, d *wire.Digest) pin {
	if !r.Live() {
		kind = orphaned
	}
	w := sourced{r, origin.HistoryOf(d).SourceOf(r.Entry)}
	return pin{sourced: w, kind: kind, since: t.now, unnamed: !t.node.Peer(r.Owner).Reviews}
}

// sourceFor returns the source that an adopted copy of r names. It names none in the state of an older release, which
// also removes values that have not been replaced.
func (t *topic) sourceFor(r gossipstate.Record) origin.Source {
	p := t.pins.byKey[r.Entry.Key]
	if p.Record != r {
		d, _, _ := t.state.Digest(r.Owner)
		p = t.newPin(r, orphaned, &d)
	}
	if p.unnamed {
		return origin.Source{}
	}
	return p.source
}

func (t *topic) setPin(p pin, cause Cause) {
	put(&t.pins.byKey, p.Entry.Key, p)
	t.pins.changed = true
	t.emit(t.state.Pin(p.Entry.Key, p.Record), cause)
}

// unpin shows the signed entries under the key of p again.
func (t *topic) unpin(p pin, cause Cause) {
	t.endPin(p.Entry.Key)
	t.emit(t.state.Pin(p.Entry.Key, gossipstate.Record{}), cause)
}

// endDeleted ends a pin whose key has been deleted. A tombstone takes its place for as long as it hides an older value.
func (t *topic) endDeleted(p pin) {
	switch {
	case !t.hidesOlder(p.Record):
		t.unpinDeleted(p)
	case p.Live():
		p.Record, p.kind, p.since = t.tombstoneOf(p.Record), orphaned, t.now
		t.setPin(p, Synced)
	}
}

// unpinDeleted is like unpin, but leaves a tombstone in the store, which may still have p or an older value.
func (t *topic) unpinDeleted(p pin) {
	t.unpin(p, Synced)
	p.Record = t.tombstoneOf(p.Record)
	t.pins.ended[p.Entry.Key], t.pins.changed = p, true
}

// endPin removes a pin, which stays in the store until all that this node now holds is there too.
func (t *topic) endPin(key string) {
	p := t.pins.byKey[key]
	if p.Live() && t.access != nil {
		t.copies.Remember(p.Record, t.now)
	}
	put(&t.pins.ended, key, p)
	t.pins.endedAt = t.now
	if delete(t.pins.byKey, key); len(t.pins.byKey) == 0 {
		t.pins.byKey = nil
	}
}

// sortedPins yields the pins in the order of their keys, without copying them all. The caller may change or end them meanwhile.
func (t *topic) sortedPins() iter.Seq[pin] {
	return func(yield func(pin) bool) {
		for _, key := range slices.Sorted(maps.Keys(t.pins.byKey)) {
			if p, pinned := t.pins.byKey[key]; pinned && !yield(p) {
				return
			}
		}
	}
}

// pinsWhere returns the pins that satisfy ok, sorted by key.
func (t *topic) pinsWhere(ok func(pin) bool) []pin {
	var keys []string
	for key, p := range t.pins.byKey {
		if ok(p) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	found := make([]pin, len(keys))
	for i, key := range keys {
		found[i] = t.pins.byKey[key]
	}
	return found
}

// checkPins ends the pins that have a successor, and the pinned values that are no longer valid.
func (t *topic) checkPins() {
	awaitsBatch := len(t.pins.ended)+len(t.reviews.closed) > 0
	if awaitsBatch && t.pins.endedAt.Before(t.node.Stored()) {
		t.mustSave = t.mustSave || len(t.pins.ended) > 0 // the next commit may drop the tombstones that hide them
		t.pins.ended, t.reviews.closed = nil, nil
		t.pins.changed = true
	}
	if len(t.pins.byKey) == 0 {
		return
	}
	for p := range t.sortedPins() {
		switch {
		case p.Live() && !t.stillValid(p.Record):
			t.invalidate(p)
		case p.hasDispute() && len(t.disputed(p)) > 0:
			t.pursueDispute(p)
		case p.hasDispute():
			t.endDispute(p)
		case t.hasSuccessor(p):
			t.unpin(p, Synced)
		}
	}
	t.limitPins()
}

// limitPins ends the oldest replaced pins if they take twice the memory budget. That needs several snapshots without a
// review, as on a node whose memory is full. Such a node is not current.
func (t *topic) limitPins() {
	room := 2 * int64(t.node.Space(t.name).Budget)
	var used int64
	for _, p := range t.pins.byKey {
		used += p.footprint()
	}
	if used <= room {
		return
	}
	all := t.pinsWhere(func(p pin) bool { return p.kind == replaced })
	slices.SortStableFunc(all, func(a, b pin) int { return b.since.Compare(a.since) })
	for _, p := range all {
		if room -= p.footprint(); room < 0 && p.since.Before(all[0].since) {
			t.endDeleted(p)
		}
	}
}

// hasSuccessor reports whether readers would see a successor of p without it.
func (t *topic) hasSuccessor(p pin) bool {
	writers := t.state.Writers(p.Entry.Key)
	if len(writers) == 0 {
		return false
	}
	winner := slices.MaxFunc(writers, mergeOrder)
	if winner.Live() {
		return succeeds(winner, p.Record)
	}
	// A withdrawal may hide the delete that has ended p.
	return slices.ContainsFunc(writers, func(r gossipstate.Record) bool { return !r.Live() && succeeds(r, p.Record) })
}

// invalidate turns a pinned value into a tombstone.
func (t *topic) invalidate(p pin) {
	cause := Access
	if t.expired(p.Entry) {
		cause = Expired
	}
	value, hasSuccessor := p.sourced, p.kind == replaced
	p.Record, p.kind = t.tombstoneOf(p.Record), orphaned
	t.setPin(p, cause)
	if hasSuccessor {
		t.endDeleted(p)
	} else {
		t.noteRemoved(&value)
	}
}

// hidesOlder reports whether readers could see an older value without r: now, under other write rules, or once a still
// older tombstone is dropped.
func (t *topic) hidesOlder(r gossipstate.Record) bool {
	others := slices.DeleteFunc(t.state.Writers(r.Entry.Key), func(other gossipstate.Record) bool { return other == r })
	var best gossipstate.Record
	for _, other := range others {
		if best.Entry == nil || writeOf(other).Compare(writeOf(best)) > 0 {
			best = other
		}
	}
	return slices.ContainsFunc(append(t.state.Hidden(r.Entry.Key), others...), func(value gossipstate.Record) bool {
		staysHidden := best.Entry != nil && writeOf(best).Compare(writeOf(value)) > 0 && !isNewer(value, best)
		return value.Live() && !isNewer(value, r) && !staysHidden
	})
}
