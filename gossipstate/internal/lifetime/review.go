package lifetime

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file holds reviews, by which a node that has missed tombstones finds out which keys were deleted. For example:
//
//  1. Node A writes key k, and B and C copy it. C is switched off.
//  2. k is deleted, and all its entries and tombstones are dropped.
//  3. C returns and fetches A's copy, which lacks k. Either k was deleted, or another owner has overwritten it and that
//     write (the successor) has yet to arrive. C cannot tell which. It pins the value, and records a gap: the version
//     of A up to which it may have missed something.
//  4. After its next sync, C asks B for a Report. B has followed A past that version without a gap, so it is a witness.
//  5. Once C holds everything that B holds, it has every successor. It closes the gap, and treats the values that still
//     have no successor, such as k, as deleted.
//
// Invariant: a node without gaps holds the successor of each replaced write that it has received, unless the key has
// been deleted since.

// minReviewPause is the initial backoff between two requests for a review. It grows to half of settleTime. Guess.
const minReviewPause = time.Second

// maxTaken bounds reviews.taken. Most holders have the same marks. Guess.
const maxTaken = 64

// reviews is the state of the reviews on one topic.
type reviews struct {
	gaps     map[wire.ID]wire.Version // the version of each owner for which a witness is needed
	closed   map[wire.ID]wire.Version // closed gaps, which stay in the store until the copies that closed them are stored
	gapsAt   time.Time                // when the latest gap was opened
	reported map[wire.ID]time.Time    // when each holder's report was last applied, while a review is needed
	ahead    map[wire.ID]time.Time    // when a holder's latest report named writes that this node could not get
	latest   time.Time                // when any holder last reported, whether or not this node could apply the report
	synced   time.Time                // when this node last fetched the topic from a holder
	taken    []uint64                 // the checksums of the latest sets of marks that peers have reported

	urgentSince, nextSync time.Time
}

// noteGaps opens a gap if a received change of owner's copy has skipped tombstones, or withdraws a value whose
// successor this node lacks.
func (t *topic) noteGaps(owner wire.ID, change *gossipstate.Result) {
	if d, _, _ := t.state.Digest(owner); d.Floor > change.Old.Version {
		t.openGap(owner, d.Floor)
	}
	for _, e := range change.Changed {
		if w := origin.Of(owner, e); w.Ending() == origin.Freed && !t.showsSuccessor(e.Key, w) {
			t.openGap(owner, e.Version)
		}
	}
}

// showsSuccessor reports whether the merged view has a later write of key than the withdrawn one.
func (t *topic) showsSuccessor(key string, withdrawn origin.Write) bool {
	shown := t.state.Get(key)
	if shown.Entry == nil || writeOf(shown).Ending() == origin.Freed {
		return false
	}
	return cmp.Or(cmp.Compare(writeOf(shown).Clock, withdrawn.Clock), shown.Author().Compare(withdrawn.Author)) > 0
}

func (t *topic) openGap(owner wire.ID, version wire.Version) {
	r := &t.reviews
	if version > r.gaps[owner] && len(r.gaps) < wire.MaxOwners && !t.access.ReadOnly(owner) {
		put(&r.gaps, owner, version)
		r.gapsAt, t.pins.changed = t.now, true
		t.hurryReview()
	}
}

func (t *topic) hurryReview() { t.reviews.urgentSince, t.reviews.nextSync = t.now, time.Time{} }

// Stale reports whether this node shows values on a topic that may have been replaced while it was behind.
func (e *Engine) Stale(name string) bool {
	t := e.topics[name]
	for p := range t.pins.active.all() {
		mayBeDeleted := p.kind == replaced && p.Live() && len(t.reviews.gaps) > 0
		if mayBeDeleted || len(p.dispute.judges) > 0 {
			return true
		}
	}
	return false
}

func (t *topic) needsReview() bool {
	return len(t.reviews.gaps)+t.pins.active.len()+len(t.refused)+len(t.objected) > 0
}

// requestReview asks for syncs, with a growing backoff, for as long as a review is needed. It asks for one with any
// holder, which the zero ID stands for, and for one with each peer that is involved in a refused copy or a dispute.
func (t *topic) requestReview() {
	r := &t.reviews
	if !t.needsReview() {
		r.reported, r.ahead = nil, nil
		return
	}
	if !t.due(&r.nextSync, min(max(minReviewPause, t.now.Sub(r.urgentSince)/4), t.settleTime()/2)) {
		return
	}
	peers := slices.AppendSeq([]wire.ID{{}}, maps.Keys(t.objected))
	for owner, c := range t.refused {
		peers = append(peers, owner, c.from)
	}
	for _, d := range t.pins.active.disputes {
		peers = append(peers, d.judges...)
	}
	slices.SortFunc(peers, wire.ID.Compare)
	for _, peer := range slices.Compact(peers) {
		t.ready.Sync = append(t.ready.Sync, policy.Key{Topic: t.name, Owner: peer})
	}
}

// Synced records that this node has fetched a peer's state of a topic. It returns the request for a review, or nil.
// marks is the peer's MarksSum.
func (e *Engine) Synced(name string, peer wire.ID, marks uint64, now time.Time) *Report {
	e.now = now
	t := e.topics[name]
	t.reviews.synced = now
	_, isMember := e.members.state.Item(peer)
	hasMarks := marks == 0 || marks == t.receipts.sum || slices.Contains(t.reviews.taken, marks)
	switch {
	case !e.cfg.KeepsKeys, t == e.members:
	case hasMarks && !t.needsReview() && !e.needsProgress():
	case e.node.Peer(peer).Reviews:
		request := &Report{gaps: positionsOf(t.reviews.gaps)}
		t.addObjections(request)
		return request
	case isMember:
		t.syncedWithoutReport()
	}
	return nil
}

func positionsOf(gaps map[wire.ID]wire.Version) (all []position) {
	for _, owner := range slices.SortedFunc(maps.Keys(gaps), wire.ID.Compare) {
		all = append(all, position{Owner: owner, Version: gaps[owner]})
	}
	return all
}

// Answer handles a peer's request for a review, and returns this node's report.
func (e *Engine) Answer(name string, peer wire.ID, request *Report, now time.Time) *Report {
	e.now = now
	t := e.topics[name]
	if !e.cfg.KeepsKeys || t == e.members {
		return &Report{partial: true}
	}
	t.takeObjections(peer, request)
	r := &Report{gaps: positionsOf(t.reviews.gaps), marks: t.receipts.all(), undecided: t.receipts.undecided, lagging: e.lagging()}
	for _, item := range t.state.Items() {
		r.copies = append(r.copies, position{item.Owner, item.Generation, item.Version})
	}
	for _, p := range t.orphans() {
		// The value of a revoked keeper is listed even if it has become a tombstone here, because another holder may
		// have verified it.
		if unverified := p.Author() != p.Owner && t.isRevoked(p.Owner); unverified || t.matters(p) {
			r.orphans = append(r.orphans, idOf(p.Record))
			r.unadopted = r.unadopted || (t.mayWrite(p.Entry.Key) && !t.pins.noRoom)
		}
	}
	if len(r.orphans) > maxExceptions {
		r.partial, r.orphans, r.marks = true, nil, nil
	}
	return r
}

// Lacking returns, sorted, the owners for which a report names a state that this node has not received.
func (e *Engine) Lacking(name string, r *Report) (owners []wire.ID) {
	for _, c := range r.copies {
		if !e.topics[name].hasAllOf(c) {
			owners = append(owners, c.Owner)
		}
	}
	slices.SortFunc(owners, wire.ID.Compare)
	return slices.Compact(owners)
}

// hasAllOf reports whether this node has received every entry of a peer's copy, or the tombstone that has since deleted
// it.
func (t *topic) hasAllOf(c position) bool {
	if d, _, held := t.state.Digest(c.Owner); held {
		return gossipstate.Includes(&d, c.Generation, c.Version) && d.Floor <= c.Version
	}
	return slices.ContainsFunc(t.receipts.marks[c.Owner], func(m mark) bool {
		return m.Generation == c.Generation && m.Version == c.Version
	})
}

// Reviewed applies a peer's report: it closes gaps and ends pins. That is safe only if this node holds every copy that
// the report names, because a missing copy may contain a successor.
func (e *Engine) Reviewed(name string, peer wire.ID, r *Report, now time.Time) {
	e.now = now
	t := e.topics[name]
	e.followProgress(r.lagging)
	t.confirmDisputed(peer, r)
	put(&t.reviews.ahead, peer, now)
	if t.reviews.latest = now; r.partial || len(e.Lacking(name, r)) > 0 {
		return
	}
	theirs := t.viewOf(r)
	theirs.peer = peer
	t.inheritGaps(r)
	awaitsPeer := e.readsByLink() && len(r.gaps) > 0
	if !r.unadopted && !awaitsPeer {
		delete(t.reviews.ahead, peer)
		put(&t.reviews.reported, peer, now)
		t.closeGaps(theirs.witnesses)
		t.inheritMarks(peer, r)
	}
	t.endReviewedPins(theirs)
	if e.cfg.Follower {
		t.followDrops(theirs)
	}
}

// followDrops makes a follower drop the copies that the peer has dropped or refuses. No member would tell a follower
// that such a copy is obsolete.
func (t *topic) followDrops(theirs *peerView) {
	for _, item := range t.state.Items() {
		isDeleted := func(r gossipstate.Record) bool { return r.Live() && t.pinDeletes(r) }
		isRefused := !theirs.holds[item.Owner] && slices.ContainsFunc(t.sharedEntries(item.Owner), isDeleted)
		if theirs.hasDropped(item) || isRefused {
			t.drop(item.Owner, Silent, keepAll)
		}
	}
}

func (v *peerView) hasDropped(item wire.Item) bool {
	last := sourced{source: origin.Source{Generation: item.Generation, Version: item.Version}}
	return !v.holds[item.Owner] && coveredBy(v.marks[item.Owner], &last) != noEvidence
}

// hidesUnknown reports whether p hides a value in a copy that the peer does not hold.
func (t *topic) hidesUnknown(p pin, theirs *peerView) bool {
	entries := append(t.state.Writers(p.Entry.Key), t.state.Hidden(p.Entry.Key)...)
	return theirs.holds != nil && slices.ContainsFunc(entries, func(r gossipstate.Record) bool { return r.Live() && !theirs.holds[r.Owner] })
}

// peerView is a report, arranged for lookups.
type peerView struct {
	peer      wire.ID
	marks     map[wire.ID][]mark // including marks for the copies that the peer holds
	holds     map[wire.ID]bool   // nil for a peer that does not review
	gaps      map[wire.ID]bool
	undecided map[writeID]bool
	orphans   map[uint64]writeID // by key
	// holdsDropped is set if the peer holds a copy that this node has dropped, and so may show what this node has pinned.
	holdsDropped bool
}

func (t *topic) viewOf(r *Report) *peerView {
	v := &peerView{}
	for _, m := range r.marks {
		put(&v.marks, m.Owner, append(v.marks[m.Owner], m))
	}
	for _, c := range r.copies {
		put(&v.holds, c.Owner, true)
		d, _, held := t.state.Digest(c.Owner)
		if !held {
			delete(v.marks, c.Owner)
			v.holdsDropped = true
			continue
		}
		for _, m := range append(marksOfHeld(&d, false), omittedOf(v.marks[c.Owner], d.Floor, 0, allKeys)...) {
			if m.Version = min(m.Version, c.Version); m.Generation <= c.Generation {
				put(&v.marks, m.Owner, append(v.marks[m.Owner], m))
			}
		}
	}
	for _, gap := range r.gaps {
		put(&v.gaps, gap.Owner, true)
	}
	for _, id := range r.undecided {
		put(&v.undecided, id, true)
	}
	for _, id := range r.orphans {
		put(&v.orphans, id.Key, id)
	}
	return v
}

func reaches(marks []mark, version wire.Version) bool {
	return slices.ContainsFunc(marks, func(m mark) bool { return m.Version >= version })
}

// witnesses reports whether the peer has followed owner up to version without a gap.
func (v *peerView) witnesses(owner wire.ID, version wire.Version) bool {
	return !v.gaps[owner] && reaches(v.marks[owner], version)
}

// inheritGaps copies the peer's gaps, because this node is about to rely on the peer and would miss the same writes. It
// skips the gaps for which this node is a witness.
func (t *topic) inheritGaps(r *Report) {
	for _, gap := range r.gaps {
		held, _ := t.state.Item(gap.Owner)
		if held.Version < gap.Version && !reaches(t.receipts.marks[gap.Owner], gap.Version) {
			t.openGap(gap.Owner, gap.Version)
		}
	}
}

// closeGaps closes the gaps for which witnessed returns true. It closes all of them once every active holder has
// reported, since any successor that they have has then arrived.
func (t *topic) closeGaps(witnessed func(wire.ID, wire.Version) bool) {
	r := &t.reviews
	heardAll := len(r.gaps) > 0 && t.haveHadTurn(t.activeHolders(), r.gapsAt)
	for owner, version := range r.gaps {
		if heardAll || witnessed(owner, version) {
			delete(r.gaps, owner)
			put(&r.closed, owner, version)
			t.pins.endedAt = t.now
		}
	}
}

// inheritMarks adds the peer's marks to this node's. The node holds all that the peer does, so a write that is obsolete
// on the peer is obsolete here too. The marks of a peer with fewer write permissions count only as hearsay.
func (t *topic) inheritMarks(peer wire.ID, r *Report) {
	own, exceptions := &t.receipts, slices.Concat(r.undecided, r.orphans)
	var sum uint64
	for _, m := range r.marks {
		sum += m.checksum()
	}
	if taken := t.reviews.taken; !slices.Contains(taken, sum) {
		t.reviews.taken = append(taken[max(0, len(taken)+1-maxTaken):], sum)
	}
	if t.access.ReadOnly(peer) || len(own.undecided)+len(exceptions) > maxExceptions {
		return
	}
	believed, learned := t.writesAsMuch(peer), false
	for _, m := range r.marks {
		last := sourced{source: origin.Source{Owner: m.Owner, Generation: m.Generation, Version: m.Version}}
		m.Hearsay = m.Hearsay || !believed
		switch {
		case m.Owner == t.cfg.Self && m.Version == 0:
		case m.Owner == t.cfg.Self && m.isOmitted(): // it may be of a disk that this node has lost
		case m.Version == 0, t.isRevoked(m.Owner):
			own.add(mark{Owner: m.Owner, Newest: m.Newest}) // see discount
		case t.covered(&last) < coveredBy([]mark{m}, &last):
			own.add(m)
			learned = true
		}
	}
	if !learned {
		return
	}
	for _, id := range exceptions {
		if _, received := own.extra[id]; !received {
			own.addUndecided(id)
		}
	}
	for key := range t.pins.active.packed {
		t.noteShown(key)
	}
	own.trim()
	prune(&own.extra, func(_ writeID, s origin.Source) bool {
		s.Trimmed = 0
		return t.covered(&sourced{source: s}) == certain
	})
}

// writesAsMuch reports whether peer could delete every key that this node may write.
func (t *topic) writesAsMuch(peer wire.ID) bool {
	if t.access == nil || t.isAuthority(peer) {
		return true
	}
	return !slices.ContainsFunc(t.access.Rules(), func(rule gossipstate.Rule) bool {
		if rule.Topic != "" && rule.Topic != t.name {
			return false
		}
		return slices.Contains(rule.Writers, t.cfg.Self) && !slices.Contains(rule.Writers, peer)
	})
}

// endReviewedPins ends the pins whose successors have been deleted, and those that no node will adopt.
func (t *topic) endReviewedPins(theirs *peerView) {
	if len(t.reviews.gaps) > 0 || t.node.Space(t.name).Incomplete {
		return // a successor may exist that neither this node nor the peer has
	}
	var lost []string
	hadTurn := t.writersHadTurn()
	for p := range t.pins.active.sorted() {
		key, id := p.Entry.Key, idOf(p.Record)
		orphan, pinnedThere := theirs.orphans[id.Key]
		_, heldHere := t.state.Item(p.Owner)
		pinnedThere = pinnedThere && orphan.compare(id) >= 0
		switch {
		case p.kind == replaced && (t.hiddenForGood(p) || t.mayBeLostWithDisk(p, theirs)):
			p.kind, p.since = orphaned, t.now
			t.setPin(p, Synced)
		case succeeds(t.state.Latest(key), p.Record):
			// A successor exists but is not shown yet. Its owner will sign it again after a recovery, or because another
			// owner's withdrawal hides it.
		case p.kind != replaced && !heldHere && theirs.holds[p.Owner] && t.cfg.Follower:
			// The members still hold the owner's copy, and will adopt the value only when they drop that copy too.
		case pinnedThere && t.permits(theirs.peer, key):
			// The peer will adopt the value or its successor.
		case pinnedThere && p.kind != replaced:
			// The peer has pinned the value too, and may know of a permitted writer whose quota is full for now.
		case p.kind != replaced && !t.mayWrite(key) && (hadTurn(key, p.since) || t.presentWritersHadTurn(p)) && !t.hidesUnknown(p, theirs):
			// This node may not adopt the value, and the permitted writers have not done so.
			if p.Live() {
				lost = append(lost, key)
			}
			t.unpin(p, Access)
			if wasReplaced := theirs.hasReceived(p) && !theirs.holds[p.source.Owner]; !wasReplaced {
				t.noteRemoved(&p.sourced)
			}
		case t.ruleHidesSuccessor(p), pinnedThere:
			if p.kind == replaced && (hadTurn(key, p.since) || t.ownerHadTurn(p)) {
				t.endDeleted(p)
			}
		case !t.matters(p) && t.mayWrite(key) && t.isAwaited(p.Entry):
			// This node will adopt the entry, because holders that are away have yet to receive it.
		case p.kind != replaced && (t.state.NeverHad(p.source, p.Record) || t.isOfLostBranch(&p.sourced, t.state.Latest(key))):
			// The peer's copy or mark covers the value, but is of another branch of a reverted owner.
		case p.kind == replaced, theirs.hasEnded(p):
			t.endDeleted(p)
		}
	}
	t.override(NotPermitted, lost)
}

// hiddenForGood reports whether p would stay hidden permanently: it is the latest write, a keeper has replaced its copy
// of p by a tombstone, and p's owner cannot sign it again. That happens when a revoked author is admitted again.
func (t *topic) hiddenForGood(p pin) bool {
	key := p.Entry.Key
	if !p.Live() || t.state.Latest(key) != p.Record || !t.isUnwell(p.Owner) {
		return false
	}
	winner := slices.MaxFunc(t.state.Writers(key), mergeOrder)
	return writeOf(winner).Ending() == origin.Lapsed
}

// hasEnded reports whether the peer knows that p has been deleted. The caller must hold every copy that the peer holds.
func (v *peerView) hasEnded(p pin) bool { return len(v.gaps) == 0 && v.hasReceived(p) }

// hasReceived reports whether the peer counts p as received, and cannot be showing it from a copy that this node lacks.
func (v *peerView) hasReceived(p pin) bool {
	if v.holdsDropped || v.undecided[idOf(p.Record)] {
		return false
	}
	return coveredBy(v.marks[p.source.Owner], &p.sourced) != noEvidence
}

// ruleHidesSuccessor reports whether a permitted writer may be about to adopt p or a later value.
func (t *topic) ruleHidesSuccessor(p pin) bool {
	return slices.ContainsFunc(t.state.Hidden(p.Entry.Key), func(r gossipstate.Record) bool {
		return r.Live() && succeeds(r, p.Record)
	})
}
