package lifetime

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file keeps obsolete writes from returning. For example:
//
//  1. Node A writes key k, and B and C copy it. C is cut off, and adopts k because A seems dead.
//  2. B deletes k. A withdraws its value, and B later drops the tombstone.
//  3. C reconnects and offers its copy. B has received that write and no longer shows it, so the write is obsolete.
//  4. B refuses C's copy, and objects to the write in its next review.
//  5. C withdraws the write, and B accepts C's next copy. If C is not running, the nodes that hold its copy drop the
//     copy instead, and adopt its other keys.

// refusedCopy is the latest copy of one owner in which this node has found obsolete writes.
type refusedCopy struct {
	digest wire.Digest
	writes map[string]sourced // by key, without their values
	from   wire.ID
	since  time.Time // of the first refusal
	last   time.Time // when it was last offered
	shed   bool      // see shedCopies
}

// refusesObsolete reports whether u, or an earlier part of it, has an obsolete write.
func (t *topic) refusesObsolete(u *wire.Update, from wire.ID) bool {
	d := &u.Digest
	if held, _, ok := t.state.Digest(d.Owner); !t.cfg.KeepsKeys || t == t.members || (ok && d.Compare(&held) <= 0) {
		return false
	}
	if t.state.Diverges(d) {
		return false // the state refuses it. Its sources may name other commits than those that this node has received.
	}
	found, c := t.obsoleteIn(u), t.refused[d.Owner]
	if len(found) > 0 {
		c = t.noteRefused(d, found)
	}
	if c == nil || c.digest.Compare(d) != 0 {
		return false
	}
	if from != (wire.ID{}) {
		c.from, c.last = from, t.now
	}
	return t.stillRefuses(c)
}

func (t *topic) stillRefuses(c *refusedCopy) bool {
	if c.shed && t.isUnwell(c.digest.Owner) {
		return true
	}
	pending := slices.DeleteFunc(t.activeHolders(), func(id wire.ID) bool {
		if id == c.digest.Owner && t.now.Sub(t.lastHeard(id)) > t.settleTime() {
			return true // only a running owner withdraws the write by itself
		}
		return t.access.ReadOnly(id) || t.progress[id].upTo.After(later(c.since, t.accessAt))
	})
	for _, w := range c.writes {
		mayEnd := func(id wire.ID) bool { return t.mayEnd(id, w.Record) }
		// A node whose objection does not count refuses the write only until those whose objections count have had time
		// to object.
		if t.isObsolete(&w) && (t.mayObject(&w) || slices.ContainsFunc(pending, mayEnd)) {
			return true
		}
	}
	return false
}

func (t *topic) obsoleteIn(u *wire.Update) (found []sourced) {
	owner := u.Digest.Owner
	history, wasDropped := origin.HistoryOf(&u.Digest), t.receipts.hasDropped(owner) || len(t.receipts.extra) > 0
	for i := range u.Entries {
		e := &u.Entries[i]
		if isNew := len(e.Ext) == 0 && !wasDropped; isNew || !gossipstate.Shared(t.name, e.Key) {
			continue
		}
		if w := (sourced{gossipstate.Record{Owner: owner, Entry: e}, history.SourceOf(e)}); !t.mayShowFork(&w) && t.isObsolete(&w) {
			found = append(found, w)
		}
	}
	return found
}

// mayShowFork reports whether w is unchanged since a commit that the held copy of its owner has too. If that copy lacks w, it has
// never had it: the owner was reverted, and the state refuses the update until the owner has merged both.
func (t *topic) mayShowFork(w *sourced) bool {
	held, _ := t.state.Item(w.Owner)
	isUnchanged := w.source.Owner == w.Owner && w.source.Version == w.Entry.Version
	return isUnchanged && w.source.Generation == held.Generation && w.source.Version <= held.Version
}

func (t *topic) noteRefused(d *wire.Digest, found []sourced) *refusedCopy {
	c := cmp.Or(t.refused[d.Owner], &refusedCopy{since: t.now})
	if c.digest.Compare(d) != 0 {
		c.digest, c.writes, c.shed = *d, nil, false
		t.hurryReview()
	}
	room := maxObjections
	for _, other := range t.refused {
		room -= len(other.writes)
	}
	for _, w := range found[:min(len(found), max(1, room))] {
		w.Entry = &wire.Entry{ // a slice of the update would keep all of it in memory
			Key: strings.Clone(w.Entry.Key), Clock: w.Entry.Clock, Tombstone: w.Entry.Tombstone,
			Written: w.Entry.Written, Expires: w.Entry.Expires, Ext: bytes.Clone(w.Entry.Ext),
		}
		put(&c.writes, w.Entry.Key, w)
	}
	put(&t.refused, d.Owner, c)
	return c
}

// isObsolete reports whether an arriving entry would undo a change that this node has seen.
func (t *topic) isObsolete(w *sourced) bool {
	key, arriving := w.Entry.Key, writeOf(w.Record)
	shown, isValue := t.state.Get(key), w.Live() || arriving.Ending() == origin.Lapsed
	switch {
	case arriving.Ending() == origin.Freed:
		return false
	case isSameValue(w.Record, shown): // a recovery has given it a later time, to win a tie
		return false
	case !t.wouldReplace(w.Record, shown) && !t.mayOutlast(w.Record, shown):
		return false
	case !w.Live() && !(shown.Live() && isNewer(shown, w.Record)):
		return false // a tombstone is obsolete only if the key has been created again
	case isValue && t.isRevoked(arriving.Author):
		return t.node.Peer(w.Owner).Reviews
	case !w.Live() && t.predatesMark(arriving): // the tombstone counts as received
	case t.received(w) == noEvidence, t.precedesHidden(w, shown):
		return false
	case t.isOfLostBranch(w, shown):
		return false
	}
	return !t.holdsUnshown(w.Record)
}

// isOfLostBranch reports whether the value w cannot have been replaced, although a mark covers it and this node still shows an
// earlier value. The mark then describes another branch of a reverted owner.
func (t *topic) isOfLostBranch(w *sourced, shown gossipstate.Record) bool {
	if _, held := t.state.Item(w.source.Owner); held || !w.Live() || !shown.Live() {
		return false
	}
	arriving := writeOf(w.Record)
	switch {
	case arriving.Clock < shown.Entry.Clock, arriving.CompareOrigin(writeOf(shown)) <= 0, isNewer(shown, w.Record):
		return false
	case arriving.Clock > t.state.DroppedClock(): // no dropped tombstone can have ended w
		return true
	}
	// A copy that had w would no longer have had an earlier write of the same process under that key.
	earlier := t.sourceFor(shown)
	return earlier.Owner == w.source.Owner && earlier.Generation == w.source.Generation && earlier.Version < w.source.Version
}

// isSameValue reports whether a and b are values of one write, whatever time they rank by.
func isSameValue(a, b gossipstate.Record) bool {
	return a.Live() && b.Live() && writeOf(a).SameOrigin(writeOf(b)) && a.Entry.Written == b.Entry.Written
}

// precedesHidden reports whether w may have been replaced only by a value that a write rule hides. Such a value
// replaces nothing until a permitted writer adopts it. The key may have been deleted between the two writes, so
// tombstones are kept while a hidden value exists.
func (t *topic) precedesHidden(w *sourced, shown gossipstate.Record) bool {
	for _, next := range t.state.Hidden(w.Entry.Key) {
		switch {
		case !next.Live(), writeOf(next).Clock <= writeOf(w.Record).Clock:
		case next.Owner == w.source.Owner && coveredBy(t.receipts.marks[next.Owner], w) == noEvidence:
			return true // only the copy with the hidden value counts w as received
		case shown.Live() && isNewer(w.Record, shown):
			return true // this node has fallen back to a still older value
		}
	}
	return false
}

// holdsUnshown reports whether a copy has r, and only a write rule or a dispute keeps it from being shown.
func (t *topic) holdsUnshown(r gossipstate.Record) bool {
	id := idOf(r)
	held := slices.DeleteFunc(t.state.Hidden(r.Entry.Key), gossipstate.Record.Withdrawn)
	if p := t.pins.active.get(r.Entry.Key); p.hasDispute() && p.dispute.ground != ownObsolete {
		held = append(held, t.disputed(p)...)
	}
	return slices.ContainsFunc(held, func(other gossipstate.Record) bool { return idOf(other) == id })
}

// wouldReplace reports whether readers would see r instead of shown. A value ranks above a tombstone that stands for it.
func (t *topic) wouldReplace(r, shown gossipstate.Record) bool {
	if shown.Entry == nil {
		return true
	}
	if order := writeOf(r).CompareOrigin(writeOf(shown)); order != 0 {
		return order > 0
	}
	if held := t.state.Latest(r.Entry.Key); held.Live() && idOf(held) == idOf(r) {
		return false // another copy already has that rank
	}
	return r.Live() && !t.hidesExpired(r.Entry) && writeOf(shown).Ending() == origin.Lapsed
}

// hidesExpired reports whether the value e has expired, and this node would no longer show it. A follower hides a value
// only after policy.FollowerLag.
func (t *topic) hidesExpired(e *wire.Entry) bool {
	if !t.expired(e) {
		return false
	}
	return !t.cfg.Follower || t.wall()-e.Expires > uint64(policy.FollowerLag.Milliseconds())
}

// mayOutlast reports whether r is a newer value that would become visible once shown is dropped. Tombstones are not
// kept in order to hide a newer value.
func (t *topic) mayOutlast(r, shown gossipstate.Record) bool {
	if !r.Live() || !isNewer(r, shown) {
		return false
	}
	id := idOf(r)
	return !slices.ContainsFunc(t.state.Writers(r.Entry.Key), func(held gossipstate.Record) bool {
		return held.Live() && idOf(held) == id
	})
}

// predatesMark reports whether the tombstone w counts as received because of its time. That applies if it may lack its
// source, or if its author's marks have been discounted. A wrong result would only let a newer, concurrent value win.
func (t *topic) predatesMark(w origin.Write) bool {
	lacksSource := w.Ending() == origin.Lapsed || (w.Copy && w.Source().Version == 0)
	return slices.ContainsFunc(t.receipts.marks[w.Author], func(m mark) bool {
		return w.Time() <= m.Newest && (lacksSource || m.Version == 0)
	})
}

func (t *topic) isRevoked(owner wire.ID) bool {
	return t.access != nil && t.access.Distrusted(owner) && !t.access.Honors(owner, "")
}

// isWriter reports whether id is neither a follower nor read-only.
func (t *topic) isWriter(id wire.ID) bool {
	_, isMember := t.members.state.Item(id)
	return isMember && !t.access.ReadOnly(id)
}

// mayEnd reports whether member's objection to r counts. An objection cannot remove what the member could not delete.
func (t *topic) mayEnd(member wire.ID, r gossipstate.Record) bool {
	return t.permits(member, r.Entry.Key) || t.isAuthority(member) || !t.permits(r.Owner, r.Entry.Key)
}

func (t *topic) mayObject(w *sourced) bool {
	if _, _, ruled := t.ruleFor(w.Entry.Key); ruled && t.received(w) == hearsay {
		return false
	}
	return t.isWriter(t.cfg.Self) && t.mayEnd(t.cfg.Self, w.Record) && t.node.Peer(w.Owner).Reviews
}

// addObjections adds to a request this node's own objections, and those of peers that have yet to reach a running owner.
func (t *topic) addObjections(request *Report) {
	inDoubt := map[objection]bool{}
	for owner, c := range t.refused {
		for _, w := range c.writes {
			if t.isObsolete(&w) && t.mayObject(&w) {
				inDoubt[objection{owner, idOf(w.Record)}] = t.isInDoubt(&w)
			}
		}
	}
	for owner, records := range t.objected {
		for _, r := range records {
			inDoubt[objection{owner, idOf(r)}] = t.doubted[idOf(r)]
		}
	}
	order := func(a, b objection) int { return cmp.Or(a.Owner.Compare(b.Owner), a.Write.compare(b.Write)) }
	for _, o := range slices.SortedFunc(maps.Keys(inDoubt), order) {
		if len(request.objections) == maxObjections || len(request.undecided) == maxExceptions {
			return
		}
		request.objections = append(request.objections, o)
		if inDoubt[o] {
			request.undecided = append(request.undecided, o.Write)
		}
	}
}

// takeObjections records the held entries to which a peer objects.
func (t *topic) takeObjections(peer wire.ID, request *Report) {
	if !t.isWriter(peer) {
		return
	}
	named, owners := map[objection]bool{}, map[wire.ID]bool{}
	for _, o := range request.objections {
		named[o], owners[o.Owner] = true, true
	}
	inDoubt := map[writeID]bool{}
	for _, id := range request.undecided {
		inDoubt[id] = true
	}
	for owner := range owners {
		found := slices.DeleteFunc(t.sharedEntries(owner), func(r gossipstate.Record) bool {
			return !named[objection{owner, idOf(r)}] || writeOf(r).Ending() == origin.Freed || !t.mayEnd(peer, r)
		})
		if len(found) == 0 {
			continue
		}
		if t.objected[owner] == nil {
			t.hurryReview()
		}
		put(&t.objected, owner, found)
		for _, r := range found {
			put(&t.doubted, idOf(r), inDoubt[idOf(r)])
		}
		t.inheritGaps(request)
	}
}

func (t *topic) sharedEntries(owner wire.ID) []gossipstate.Record {
	return slices.DeleteFunc(t.state.ListOwned(owner, ""), func(r gossipstate.Record) bool {
		return !gossipstate.Shared(t.name, r.Entry.Key)
	})
}

// reviewObjections forgets the objections that have been resolved, and drops the copies whose owners cannot withdraw
// the obsolete writes.
func (t *topic) reviewObjections() {
	if len(t.objected) == 0 {
		t.doubted = nil
	}
	if len(t.refused)+len(t.objected) == 0 {
		return
	}
	prune(&t.refused, func(owner wire.ID, c *refusedCopy) bool {
		held, _, _ := t.state.Digest(owner)
		return held.Compare(&c.digest) >= 0 || t.now.Sub(c.last) > 2*t.settleTime()
	})
	for _, owner := range slices.SortedFunc(maps.Keys(t.objected), wire.ID.Compare) {
		t.objected[owner] = slices.DeleteFunc(t.objected[owner], func(r gossipstate.Record) bool {
			held := t.state.GetOwned(owner, r.Entry.Key)
			return held.Entry == nil || held.Entry.Version != r.Entry.Version
		})
		switch {
		case len(t.objected[owner]) == 0:
			delete(t.objected, owner)
		case t.isUnwell(owner):
			t.drop(owner, Synced, keepAll)
			t.replacePins(t.objected[owner])
		}
	}
}

// replacePins keeps the pins of obsolete writes from being adopted.
func (t *topic) replacePins(obsolete []gossipstate.Record) {
	for _, r := range obsolete {
		switch p, pinned := t.pins.active.lookup(r.Entry.Key); {
		case !pinned, idOf(p.Record) != idOf(r):
		case p.Live():
			p.kind = replaced
			t.setPin(p, Synced)
		default:
			t.endDeleted(p)
		}
	}
}

// withdrawObsolete withdraws the entries of this node to which a peer has objected. They stay pinned until a review. If the
// objection is in doubt, it signs an unsettled value again instead.
func (t *topic) withdrawObsolete(commit func(Commit)) {
	var mutations, kept []gossipstate.Mutation
	for _, r := range t.objected[t.cfg.Self] {
		if t.doubted[idOf(r)] && t.mayFollowRevert(r) {
			kept = append(kept, signedAgain(r))
			continue
		}
		// The lowest clock keeps the withdrawal from beating a key that has been created again.
		ext := writeOf(r).MarkEnded(nil, origin.Freed)
		mutations = append(mutations, gossipstate.Mutation{Key: r.Entry.Key, Delete: true, Clock: 1, Ext: ext})
		t.protect(r.Entry.Key)
	}
	commit(t.commit(Keep, kept))
	t.own.yielding = true
	commit(t.commit(Retract, mutations))
	t.own.yielding = false
}

// Refused returns, sorted, the copies that this node would refuse again. It omits an obsolete copy once in each
// settleTime, so that the node requests it and learns which peers still hold it.
func (e *Engine) Refused(name string) (items []wire.Item) {
	t := e.topics[name]
	for _, c := range t.refused {
		if e.now.Sub(c.last) < e.settleTime() && t.stillRefuses(c) {
			items = append(items, c.digest.Item())
		}
	}
	slices.SortFunc(items, func(a, b wire.Item) int { return a.Owner.Compare(b.Owner) })
	return items
}
