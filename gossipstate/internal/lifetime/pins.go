package lifetime

// This file pins entries that would leave the merged view without a successor. An entry and its successor belong to
// different owners, so they travel separately, and the access list can overtake both.

import (
	"bytes"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// adoptStep spaces the holders' turns to adopt an orphan. Guess: longer than a rumor and a pull take.
	adoptStep = 2 * time.Second
	// adoptionLag is how long a pin outlasts the sync that brought no successor. The peer may have pinned the successor,
	// and adopts it only after a sync of its own. Guess.
	adoptionLag = 2 * adoptStep
	// syncRetry is how often a sync is requested while pins wait for one. Guess.
	syncRetry = 2 * time.Second
)

// pinKind says how a pin ends if no successor arrives.
type pinKind uint8

const (
	// superseded: its owner gave it up. It ends with a sync, which brings the successor if there is still one.
	superseded pinKind = iota
	// orphaned: its copy was dropped. A holder adopts it, unless a handover shows that one has already done so.
	orphaned
	// barred: a write rule hides it. A permitted writer adopts it.
	barred
)

type pin struct {
	gossipstate.Record
	*pinGroup
}

// pinGroup is what the pins of one change have in common.
type pinGroup struct {
	kind   pinKind
	source keeper.Notice // the copy that had them, if known; if it was dropped, At is its owner's last proof of life
	wait   *syncWait
	// renewed is set if wait began with the first sign of a successor, and not with the change.
	renewed bool
}

// syncWait is the wait for a complete sync with the peer that sent a change. This node then has all that the peer had.
type syncWait struct {
	peer   wire.ID // zero if any peer will do
	since  time.Time
	done   bool
	doneAt time.Time
}

type pins struct {
	byKey   map[string]pin
	ended   map[string]pin // stay in the store until their successors are there too
	endedAt time.Time
	changed bool        // since the last Save
	waits   []*syncWait // that are not done
	refused bool        // an update, which may hold a successor, was refused since the last sync

	// withheld is when there was last a sign of writes that no sync can bring before another node has acted: it must
	// recover them, adopt them, or give up what was handed over.
	withheld time.Time

	// These describe the change in progress.
	fresh bool // it has made a pin
	off   bool // it pins nothing
	group *pinGroup
	keeps func(gossipstate.Record) bool // whether a value is to stay; nil if all are

	adopting                        bool
	nextReview, nextAdopt, nextSync time.Time
}

// rest is the pause after a pass over all pins, so that many of them take only a few percent of a core. Guess.
func (p *pins) rest() time.Duration { return time.Duration(len(p.byKey)) * 50 * time.Microsecond }

// Hold implements gossipstate.Guard.
func (t *topic) Hold(shown, winner gossipstate.Record) gossipstate.Record {
	key := shown.Entry.Key
	if _, pinned := t.pins.byKey[key]; pinned {
		if loading := t.access != nil && !t.ruled; loading || !succeeds(winner, shown) {
			return shown
		}
		t.endPin(key)
		return gossipstate.Record{}
	}
	if t.pins.off || succeeds(winner, shown) || createdAgain(winner, shown) {
		return gossipstate.Record{}
	}
	if shown.Live() && !t.stillValid(shown) {
		if winner.Entry == nil && !t.expired(shown.Entry) && !t.absenteeMayHavePredecessor(shown) {
			return gossipstate.Record{} // otherwise a revoked member could leave any number of tombstones to adopt
		}
		shown = t.tombstoneOf(shown)
	}
	if !t.worthPinning(shown, winner) {
		return gossipstate.Record{}
	}
	if t.pins.group == nil {
		t.pins.group = &pinGroup{kind: superseded}
	}
	put(&t.pins.byKey, key, pin{shown, t.pins.group})
	t.pins.changed, t.pins.fresh = true, true
	return shown
}

// absenteeMayHavePredecessor reports whether a holder that is away may still have a value that r has replaced.
func (t *topic) absenteeMayHavePredecessor(r gossipstate.Record) bool {
	if r.Entry.Clock == 1 || t.horizon.awayHeard.IsZero() {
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
	return order > 0 && !winner.Withdrawn() // a withdrawal only shows that there is a successor somewhere
}

// isRestored reports whether a and b are one value, which a restore has signed a second time.
func isRestored(a, b *wire.Entry) bool {
	return !a.Tombstone && !b.Tombstone && a.Clock == b.Clock && a.Written == b.Written && bytes.Equal(a.Value, b.Value)
}

// createdAgain reports whether winner is a newer value than shown although its clock is lower. An older release counts
// from 1 again once the tombstones of a key are gone.
func createdAgain(winner, shown gossipstate.Record) bool {
	return winner.Live() && winner.Owner == shown.Owner && winner.Entry.Version > shown.Entry.Version
}

// Install installs a change of this node. It pins nothing, unless other nodes have caused it: it merges lost
// writes that were recovered from a peer, or gives up keys whose successors may not have arrived yet.
func (e *Engine) Install(name string, p *gossipstate.Pending, recovered bool) (result gossipstate.Result) {
	t := e.topics[name]
	if recovered || t.own.givingUp != nil {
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
		Key: e.Key, Version: e.Version, Clock: e.Clock, Tombstone: true, Written: t.wall(), Ext: e.Ext,
	}}
}

// worthPinning reports whether some reader would notice the loss of shown, which has no successor.
func (t *topic) worthPinning(shown, winner gossipstate.Record) bool {
	switch {
	case shown.Live():
		return true
	case succeeds(winner, shown):
		return false
	case winner.Live():
		return true
	case t.pins.keeps == nil || t.cfg.Follower:
		return false // the owner has dropped a settled tombstone
	case winner.Withdrawn():
		return true // another holder may still have the value that it has ended
	case shown.Entry.Written < t.ForgetBefore(t.now):
		return false
	}
	return t.waitsFor(shown.Entry.Key, t.writtenAt(shown.Entry)) != nobody
}

// pinning runs a change that is not an update. The entries that it removes are pinned in group, but values for which
// keeps is false only as tombstones.
func (t *topic) pinning(group pinGroup, keeps func(gossipstate.Record) bool, change func()) {
	t.pins.group, t.pins.keeps = &group, keeps
	change()
	t.pins.keeps = nil
	t.stampPins(wire.ID{})
}

// stampPins completes the pins that the latest change has made.
func (t *topic) stampPins(sender wire.ID) {
	if t.pins.fresh {
		t.pins.group.wait = t.awaitSync(sender)
	}
	t.pins.group, t.pins.fresh = nil, false
}

func (t *topic) awaitSync(peer wire.ID) *syncWait {
	t.pins.nextSync = time.Time{}
	for _, w := range t.pins.waits {
		if w.peer == peer && t.now.Sub(w.since) < time.Second {
			return w
		}
	}
	w := &syncWait{peer: peer, since: t.now}
	t.pins.waits = append(t.pins.waits, w)
	return w
}

// Synced reports that this node has received all that a peer has of a topic.
func (e *Engine) Synced(name string, peer wire.ID, now time.Time) {
	e.now = now
	t := e.topics[name]
	complete := !t.pins.refused
	t.pins.refused = false
	if len(t.pins.waits) == 0 {
		return
	}
	t.pins.waits = slices.DeleteFunc(t.pins.waits, func(w *syncWait) bool {
		fromSender := w.peer == peer || w.peer == wire.ID{}
		w.done = (complete && fromSender) || now.Sub(w.since) > e.settleTime()
		w.doneAt = now
		return w.done
	})
	t.reviewPins()
}

// Wanted reports a peer's request for an owner's state. It shows which version the peer holds.
func (e *Engine) Wanted(name string, want wire.Want, now time.Time) {
	t := e.topics[name]
	ours, _, _ := t.state.Digest(want.Owner)
	if want.Generation >= ours.Generation || gossipstate.Includes(&ours, want.Generation, want.Version) {
		return
	}
	if !keeper.LongSilent(e.node.Table.Heard(want.Owner), e.cfg.ForgetAfter, now) { // only the owner can recover them
		t.pins.withheld = now
	}
}

// abandon removes a pin that has no successor.
func (t *topic) abandon(key string, cause Cause) {
	delete(t.pins.byKey, key)
	t.pins.changed = true
	t.emit(t.state.Pin(key, gossipstate.Record{}), cause)
}

// endPin records that the successor of a pin has arrived.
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

// reviewPins ends the pins that are no longer needed.
func (t *topic) reviewPins() {
	if t.pins.ended != nil && t.pins.endedAt.Before(t.node.Stored()) {
		t.pins.ended, t.pins.changed = nil, true
	}
	if len(t.pins.byKey) == 0 && !t.own.bound {
		return
	}
	var lost []string
	renewed := map[*pinGroup]*pinGroup{}
	for _, key := range slices.Sorted(maps.Keys(t.pins.byKey)) {
		switch p := t.pins.byKey[key]; {
		case p.Live() && !t.stillValid(p.Record):
			t.invalidate(p)
		case t.hasSuccessor(p):
			t.endPin(key)
			t.emit(t.state.Pin(key, gossipstate.Record{}), Synced)
		case succeeds(t.state.Latest(key), p.Record):
			// Its holder is about to sign it again: after a recovery, or because another holder's withdrawal hides it.
		case p.kind != superseded && !p.renewed && t.isSuperseded(p):
			t.renewWait(p, renewed)
		case t.replacedElsewhere(p):
			t.abandon(key, Synced)
		case t.refusedByWriters(p):
			lost = append(lost, key)
			t.abandon(key, Access)
		}
	}
	t.override(NotPermitted, lost)
	if t.due(&t.pins.nextSync, syncRetry) {
		for _, w := range t.pins.waits {
			if want := (policy.Key{Topic: t.name, Owner: w.peer}); !slices.Contains(t.ready.Sync, want) {
				t.ready.Sync = append(t.ready.Sync, want)
			}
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
	p.Record = t.tombstoneOf(p.Record)
	t.pins.byKey[p.Entry.Key], t.pins.changed = p, true
	t.emit(t.state.Pin(p.Entry.Key, p.Record), cause)
}

// renewWait makes p wait for another sync, because one from before the first sign of its successor proves nothing.
// The pins of one group move to one new group, which is kept in renewed.
func (t *topic) renewWait(p pin, renewed map[*pinGroup]*pinGroup) {
	if renewed[p.pinGroup] == nil {
		renewed[p.pinGroup] = &pinGroup{kind: p.kind, source: p.source, wait: t.awaitSync(wire.ID{}), renewed: true}
	}
	t.pins.byKey[p.Entry.Key] = pin{p.Record, renewed[p.pinGroup]}
}

// replacedElsewhere reports whether p had a successor which would have arrived by now, and so has been deleted since.
func (t *topic) replacedElsewhere(p pin) bool {
	switch wait := t.successorWait(p); {
	case p.kind != superseded && t.isRecent(p):
		return false // its successor may be pinned on the peer, and about to be adopted
	case t.now.Sub(t.pins.withheld) < 2*t.settleTime():
		return false // its successor may be among those writes
	case wait != nil:
		return wait.done && t.hasHadTimeToAdopt(wait, p)
	}
	return t.cfg.Follower && p.wait.done // it cannot adopt, and does not know which holders are running
}

// hasHadTimeToAdopt reports whether the peer of a sync, which may have pinned the successor of p, has stayed within
// reach for adoptionLag. If a withdrawal shows a successor, a peer that has gone since is waited for until it may be
// forgotten. Other holders do not show p, so the wait cannot last for as long as the withdrawal.
func (t *topic) hasHadTimeToAdopt(w *syncWait, p pin) bool {
	_, awaited := t.progress[w.peer]
	at := w.doneAt.Add(adoptionLag)
	switch {
	case t.now.Before(at):
		return false
	case !awaited, t.node.Table.Heard(w.peer).After(at):
		return true
	}
	return !t.state.Latest(p.Entry.Key).Withdrawn() || t.now.Sub(at) > t.cfg.ForgetAfter
}

// isRecent reports whether the holders may still be adopting what was pinned together with p.
func (t *topic) isRecent(p pin) bool { return t.now.Sub(p.wait.since) < 2*t.settleTime() }

// successorWait returns the wait for the successor of p, or nil if there is no sign of one and p must be adopted.
func (t *topic) successorWait(p pin) (wait *syncWait) {
	if h := t.handoverOf(p); h != nil && !t.unverifiedElsewhere(p, h) {
		wait = h.wait
	} else if t.isSuperseded(p) {
		wait = p.wait
	}
	if wait != nil && wait.done && (t.hidesOlder(p.Record) || t.hasBarredCopy(p)) {
		return nil // a tombstone would have been kept for as long as that value exists
	}
	return wait
}

// unverifiedElsewhere reports whether p is a revoked keeper's copy that this node has verified, and that the publisher
// of h may have dropped because it could not.
func (t *topic) unverifiedElsewhere(p pin, h *handover) bool {
	if t.access == nil || !t.access.Distrusted(p.Owner) || !p.Live() {
		return false
	}
	if h.After(p.wait.since.Add(-t.settleTime())) {
		return true // too recent for a successor to have come and gone
	}
	latest := t.state.Latest(p.Entry.Key)
	return latest.Entry != nil && !latest.Withdrawn() && writeOf(latest).SameOrigin(writeOf(p.Record))
}

// hidesOlder reports whether readers would see an older value without r.
func (t *topic) hidesOlder(r gossipstate.Record) bool {
	var best gossipstate.Record
	for _, other := range t.state.Writers(r.Entry.Key) {
		if other != r && (best.Entry == nil || writeOf(other).Compare(writeOf(best)) > 0) {
			best = other
		}
	}
	return best.Live() && best.Entry.Written < r.Entry.Written
}

// hasBarredCopy reports whether the value of p was adopted by an owner that may no longer write it.
func (t *topic) hasBarredCopy(p pin) bool {
	if t.access == nil || t.access.Writers() == nil {
		return false
	}
	return slices.ContainsFunc(t.state.Items(), func(item wire.Item) bool {
		r := t.state.GetOwned(item.Owner, p.Entry.Key)
		if !r.Live() || t.access.Writers().Allow(r.Owner, p.Entry.Key) {
			return false
		}
		return writeOf(r).SameValue(writeOf(p.Record)) && t.access.Honors(r.Owner, p.Entry.Key)
	})
}

// isSuperseded reports whether some owner has shown that p has a successor.
func (t *topic) isSuperseded(p pin) bool {
	latest := t.state.Latest(p.Entry.Key)
	switch {
	case p.kind == superseded && !t.copyLacks(p):
		return true
	case latest.Entry != nil && writeOf(latest).CompareOrigin(writeOf(p.Record)) > 0:
		return true
	}
	d, _, held := t.state.Digest(p.Owner)
	if !held || !p.Live() || p.kind == superseded {
		return false
	}
	if source := &p.source; p.kind == orphaned { // it may be from before the fork of a dead branch
		forked := d.Generation > source.Generation && !gossipstate.Includes(&d, source.Generation, source.Version)
		return forked && p.Entry.Version <= gossipstate.VersionAt(&d, source.Generation)
	}
	signed := t.state.GetOwned(p.Owner, p.Entry.Key)
	return signed.Entry == nil || signed.Withdrawn()
}

// copyLacks reports whether this node's copy of the owner of p is from before that write, or from a restored disk that
// never had it. Its absence from that copy then shows no successor.
func (t *topic) copyLacks(p pin) bool {
	d, _, held := t.state.Digest(p.Owner)
	switch {
	case !held, p.source.Owner != p.Owner:
		return false
	case p.source.At != 0:
		return false // the copy was dropped, and an operator has decided about its keys
	case d.Generation > p.source.Generation:
		return p.Entry.Version > gossipstate.VersionAt(&d, p.source.Generation)
	}
	return p.Entry.Version > d.Version
}

// refusedByWriters reports whether every permitted writer has had its turn to adopt a barred entry.
func (t *topic) refusedByWriters(p pin) bool {
	if p.kind != barred || t.mayWrite(p.Entry.Key) {
		return false
	}
	_, writers, ruled := t.access.Writers().Rule(p.Entry.Key)
	if !ruled { // this node is read-only
		writers = slices.Collect(maps.Keys(t.progress))
	}
	holders := slices.DeleteFunc(slices.Clone(writers), func(id wire.ID) bool {
		return t.node.Lacks(id, t.name) || t.access.ReadOnly(id)
	})
	turnEnds := later(p.wait.since, t.accessAt).Add(t.settleTime()) // a writer may have only just been permitted
	return len(holders) > 0 && !slices.ContainsFunc(holders, func(id wire.ID) bool {
		return t.progress[id].upTo.Before(turnEnds)
	})
}

func (t *topic) mayWrite(key string) bool {
	return t.access == nil || t.access.Writers().Allow(t.cfg.Self, key)
}

// orphans returns, sorted by key, the pins that wait for adoption.
func (t *topic) orphans() (all []pin) {
	for _, key := range slices.Sorted(maps.Keys(t.pins.byKey)) {
		if p := t.pins.byKey[key]; t.successorWait(p) == nil {
			all = append(all, p)
		}
	}
	return all
}

// adoptOrphans returns copies of the pins for which it is this node's turn.
func (t *topic) adoptOrphans() []gossipstate.Mutation {
	v := t.keeperView()
	turns := map[*pinGroup]bool{}
	var records []gossipstate.Record
	synced := true
	for _, p := range t.orphans() {
		if !t.mayWrite(p.Entry.Key) {
			continue
		}
		if _, known := turns[p.pinGroup]; !known {
			turns[p.pinGroup] = t.hasAsked(p.wait) && t.hasTurn(v, p.Owner, p.Entry.Key, p.wait.since)
		}
		if turns[p.pinGroup] {
			records, synced = append(records, p.Record), synced && p.wait.done
		}
	}
	if len(records) == 0 {
		return nil
	}
	t.noteAdoption(synced)
	return t.keeper.Copies(v, records)
}

// hasAsked reports whether this node has learned what the other holders have done, or cannot reach any.
func (t *topic) hasAsked(w *syncWait) bool {
	return w.done || !t.horizon.others || t.now.Sub(w.since) > t.settleTime()
}

// hasTurn reports whether the holders that rank before this node have had time to act on owner's key.
func (t *topic) hasTurn(v *keeper.View, owner wire.ID, key string, since time.Time) bool {
	steps := math.Log2(float64(keeper.Rank(v, t.cfg.Self, owner, key) + 1))
	return t.now.Sub(since) >= time.Duration(steps*float64(adoptStep))
}
