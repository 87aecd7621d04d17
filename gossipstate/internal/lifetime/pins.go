package lifetime

import (
	"bytes"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file pins entries that would leave the merged view without a successor. An entry and its successor belong to
// different owners, so they travel separately, and the access list can overtake both. For example:
//
//  1. Node A writes k=1, and C copies it.
//  2. B overwrites it with k=2. A receives that, and withdraws k=1.
//  3. A's withdrawal reaches C before B's write. C would read k as deleted, so it pins k=1: it keeps showing and
//     storing it.
//  4. B's write arrives, and the pin ends. Readers on C see k change from 1 to 2.
//
// If the successor never arrives, a review ends the pin (review.go). An entry that is pinned because its owner's copy
// was dropped, or because a write rule hides it, is an orphan and waits for adoption (adoption.go).

// adoptStep staggers the holders' attempts to adopt an orphan. Guess: longer than a rumor and a pull take.
const adoptStep = 2 * time.Second

// pinKind is the reason why an entry has left the merged view. The values are stored.
type pinKind uint8

const (
	replaced pinKind = iota // its owner removed it, so it has or had a successor
	orphaned                // its copy was dropped, or a write rule hides it; a permitted holder adopts it
)

type pin struct {
	sourced
	kind  pinKind
	since time.Time
	// unnamed is set if an adopted copy must not name the source; see sourceFor.
	unnamed bool
	deleted bool // the pin has ended without a successor, and is stored as a tombstone
	dispute dispute
}

func (p pin) hasValue() bool { return p.Live() && !p.deleted }

type pins struct {
	active  pinSet
	ended   pinSet // pins that have ended, but stay in the store until their successors are stored
	endedAt time.Time
	changed bool // since the last Save
	parts   storedParts

	// These describe the change in progress.
	fresh  []string                      // the keys that it has pinned
	ruling bool                          // it sets the write rules, and so moves entries out of the state and back
	off    bool                          // it pins nothing
	keeps  func(gossipstate.Record) bool // reports whether a value is to stay; nil in a change by the owner

	adopting, noRoom      bool
	nextReview, nextAdopt time.Time
	heldBack              time.Time // when lacksWhatPeersHold last kept this node from adopting
}

// rest returns the interval after a pass over all pins, so that many pins take only a few percent of a core. Guess.
func (p *pins) rest() time.Duration { return time.Duration(p.active.len()) * 50 * time.Microsecond }

// Hold implements gossipstate.Guard.
func (t *topic) Hold(shown, winner gossipstate.Record) gossipstate.Record {
	key := shown.Entry.Key
	if p, pinned := t.pins.active.lookup(key); pinned {
		if loading := t.access != nil && !t.ruled; loading || !succeeds(winner, shown) || p.disputes(winner) {
			return shown
		}
		t.endPin(p)
		return gossipstate.Record{}
	}
	pinned := t.pinUnlessReplaced(shown, winner)
	if pinned.Entry == nil {
		t.noteYielded(shown, winner)
	}
	return pinned
}

// pinUnlessReplaced is Hold for a key that has no pin yet.
func (t *topic) pinUnlessReplaced(shown, winner gossipstate.Record) gossipstate.Record {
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
	t.pins.active.put(pin{Record: shown})
	t.pins.changed, t.pins.fresh = true, append(t.pins.fresh, shown.Entry.Key)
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

// Install installs a change of this node. The change pins nothing, unless other nodes have caused it: that is, unless
// it merges lost writes that were recovered from a peer, or removes keys whose successors may not have arrived yet.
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
	return t.access == nil || t.access.Empty() || t.access.On(t.name).Honors(r.Author(), r.Entry.Key)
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
	case t.pins.keeps == nil: // the tombstone's owner has dropped it, perhaps after receiving the winner's withdrawal
		return winner.Live() && shown.Owner != t.cfg.Self
	case winner.Entry != nil, t.pins.ruling:
		return true // another holder may still have the value that the tombstone has deleted
	}
	return !t.cfg.Follower && t.isAwaited(shown.Entry)
}

// pinning runs a change that is not an update. Values for which keeps returns false are pinned only as tombstones.
func (t *topic) pinning(keeps func(gossipstate.Record) bool, change func()) {
	held := t.pins.active.where(t.isHeld)
	t.pins.keeps = keeps
	change()
	t.pins.keeps = nil
	for _, was := range held {
		if p, pinned := t.pins.active.lookup(was.Entry.Key); pinned && !t.isHeld(p) && keeps(p.Record) {
			p.kind = orphaned
			t.setPin(p, Synced)
		}
	}
}

// isHeld reports whether p is still among the entries of the merged view, as in a dispute.
func (t *topic) isHeld(p pin) bool { return slices.Contains(t.state.Writers(p.Entry.Key), p.Record) }

// stampPins fills in the kind, source and time of the pins that the latest change has made. former is the digest of the
// copy that the change has replaced, if any. stampPins reports whether one of the pins needs a review.
func (t *topic) stampPins(kind pinKind, former *wire.Digest) (needsReview bool) {
	for _, key := range t.pins.fresh {
		p, pinned := t.pins.active.lookup(key)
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
		if kind == replaced && t.mayBeTakenBack(p.Record) {
			p.kind = orphaned
		}
		if kind == replaced && t.hidesOnlyNewer(p.Record) {
			p.kind = replaced
		}
		t.pins.active.put(p)
		needsReview = needsReview || p.Live() || p.kind == replaced
		t.hurryReview()
	}
	t.pins.fresh = nil
	return needsReview
}

// lostWithDisk reports whether r is missing from its owner's current copy although the owner has never removed it.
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

// sourceFor returns the source that an adopted copy of r names. It returns none if r's owner does not review,
// because such an owner also removes values that have not been replaced.
func (t *topic) sourceFor(r gossipstate.Record) origin.Source {
	p := t.pins.active.get(r.Entry.Key)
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
	t.pins.active.put(p)
	t.pins.changed = true
	t.emit(t.state.Pin(p.Entry.Key, p.Record), cause)
}

// unpin shows the signed entries under the key of p again.
func (t *topic) unpin(p pin, cause Cause) {
	t.endPin(p)
	t.emit(t.state.Pin(p.Entry.Key, gossipstate.Record{}), cause)
}

// endDeleted ends a pin whose key has been deleted. A tombstone takes its place for as long as it hides an older value.
func (t *topic) endDeleted(p pin) {
	switch {
	case t.hasLostTie(p):
		t.unpin(p, Synced)
	case !t.hidesOlder(p.Record):
		p.deleted, t.pins.changed = true, true // the store may still have p or an older value
		t.unpin(p, Synced)
	case p.Live():
		p.Record, p.kind, p.since = t.tombstoneOf(p.Record), orphaned, t.now
		t.setPin(p, Synced)
	}
}

// hasLostTie reports whether the value p has given way to one that its author wrote with the same clock on another disk.
func (t *topic) hasLostTie(p pin) bool {
	rival := t.state.Latest(p.Entry.Key)
	return p.Live() && rival.Live() && writeOf(rival).SameOrigin(writeOf(p.Record)) && !isSameValue(rival, p.Record)
}

// endPin removes a pin. The pin stays in the store until everything that this node now holds is stored.
func (t *topic) endPin(p pin) {
	if p.hasValue() && t.access != nil {
		t.copies.Remember(p.Record, t.now)
	}
	t.pins.active.remove(p.Entry.Key)
	t.pins.ended.put(p)
	t.pins.endedAt = t.now
}

// checkPins ends the pins that have a successor, and the pinned values that are no longer valid.
func (t *topic) checkPins() {
	awaitsBatch := t.pins.ended.len()+len(t.reviews.closed) > 0
	if awaitsBatch && t.pins.endedAt.Before(t.node.Stored()) {
		t.mustSave = t.mustSave || t.pins.ended.len() > 0 // the next commit may drop the tombstones that hide them
		t.pins.ended, t.reviews.closed = pinSet{}, nil
		t.pins.changed = true
	}
	if t.pins.active.len() == 0 {
		return
	}
	for p := range t.pins.active.sorted() {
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

// PinFootprint returns what the pins of a topic count against the memory budget, in bytes.
func (e *Engine) PinFootprint(name string) int {
	t := e.topics[name]
	return t.pins.active.footprint + t.pins.ended.footprint
}

// limitPins ends the oldest replaced pins if the topic takes twice the memory budget, which is as much as it can take
// during a transfer. That happens only after several snapshots without a review, as on a node whose memory is full.
// Such a node is not current.
func (t *topic) limitPins() {
	budget := int64(t.node.Space(t.name).Budget)
	room := max(budget, 2*budget-int64(t.state.Footprint()))
	if int64(t.pins.active.footprint) <= room {
		return
	}
	all := t.pins.active.where(func(p pin) bool { return p.kind == replaced })
	slices.SortStableFunc(all, func(a, b pin) int { return b.since.Compare(a.since) })
	for _, p := range all {
		if room -= int64(footprintOf(p.Entry)); room < 0 && p.since.Before(all[0].since) {
			t.endDeleted(p)
		}
	}
}

// hasSuccessor reports whether readers would see a successor of p if p were unpinned.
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

// hidesOnlyNewer reports whether r is a tombstone that hides only a newer value. That value may be valid, so r is not
// adopted. The value becomes visible unless a review leads to its withdrawal.
func (t *topic) hidesOnlyNewer(r gossipstate.Record) bool {
	return !r.Live() && t.state.Latest(r.Entry.Key).Live() && !t.hidesOlder(r)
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
