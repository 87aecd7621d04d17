package lifetime

import (
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file drops and refuses the copies of other owners. For example:
//
//  1. Node A writes key k, and B copies it.
//  2. An authority retires A, and B receives the new access list. (B may also forget A because it is silent.)
//  3. B drops A's copy. Without time limits it pins k for adoption, and keeps a mark of the copy's version. The type
//     fate lists the alternatives, such as keeping only deletions.
//  4. C, which has yet to receive the list, offers A's copy again. B refuses it.

// Obsolete is the reason to refuse a copy until its obsolete writes are withdrawn, or its other writes adopted.
const Obsolete = "obsolete"

// Refusal returns the reason to ignore another owner's update, or "" if there is none. u may lack its entries.
func (e *Engine) Refusal(name string, u *wire.Update, a Arrival, now time.Time) string {
	e.now = now
	d := &u.Digest
	t, why := e.topics[name], AccessRefusal(e.access, name, d.Owner, d.Generation)
	if why == "" && !e.isAuthority(d.Owner) {
		why = e.refusalOfForgotten(t, d, a)
	}
	switch _, isMember := e.members.state.Item(d.Owner); {
	case why != "", !isMember:
		return why
	case t.refusesObsolete(u, a.From):
		return Obsolete
	}
	return ""
}

// AccessRefusal returns the reason why list, which may be nil, forbids holding the state that another owner signed in
// generation g, or "" if it does not.
func AccessRefusal(list *gossipstate.Access, topic string, owner wire.ID, g wire.Generation) string {
	switch {
	case list == nil:
		return ""
	case !list.Held() && !(topic == wire.Members && list.Authority(owner)):
		return "no_access_list"
	case !list.Member(owner):
		return "not_member"
	case list.Forgotten(owner, g):
		return "forgotten_by_authority"
	}
	return ""
}

// AccessChanged applies an access list: it drops the owners that the list excludes, and sets the write rules.
func (e *Engine) AccessChanged(list *gossipstate.Access, now time.Time) {
	old, storedUnder := e.access, list
	if former := e.formerAuthoritiesList(list); former != nil {
		old, storedUnder = former, former
	}
	e.access, e.accessAt, e.now = list, now, now
	e.formerAccess, e.custody.index.current = old, false
	for _, t := range e.sorted {
		if !t.ruled { // entries in the store that the rules hide were not readable before either, so they are not pinned
			t.unguarded(func() { t.emit(t.state.SetWriters(storedUnder.On(t.name).Writers()), Access) })
			t.ruled = list.Held() || (!e.started.IsZero() && !t.copies.resumed) // true once readers can see this node's own writes
		}
	}
	for _, owner := range e.excluded() {
		predatesList := old != nil && !old.Member(owner) && !list.Retired(owner)
		if predatesList && !list.WasOpen() {
			e.dropOwner(owner, Access, discardAll) // its state is of another network
		} else {
			e.dropOwner(owner, Access, fateUnder(list, owner))
		}
	}
	for _, t := range e.sorted {
		t.keeper.Reset()
		for _, owner := range slices.Collect(maps.Keys(t.receipts.marks)) {
			if t.isRevoked(owner) {
				t.receipts.discount(owner, 0)
			}
		}
		list := list.On(t.name)
		honored := func(r gossipstate.Record) bool { return list.Honors(r.Owner, r.Entry.Key) }
		t.concedeForbidden()
		t.protectSuccessors(old.On(t.name), list)
		t.pins.ruling = true
		t.pinning(honored, func() { t.emit(t.state.SetWriters(list.Writers()), Access) })
		t.pins.ruling = false
		t.stampPins(orphaned, &wire.Digest{})
		t.checkPins()
	}
}

// formerAuthoritiesList handles a node that was away during a change of authority, and has started with the new
// authority configured. first is that authority's list. It returns the list under which the node stored its state, and
// nil in any other situation. The node must treat first as a change of the former list, not as the start of a private
// network.
func (e *Engine) formerAuthoritiesList(first *gossipstate.Access) *gossipstate.Access {
	if e.access == nil || !e.access.Empty() {
		return nil
	}
	var roots []wire.ID
	for _, item := range e.members.state.Items() {
		trusted := first.Authority(item.Owner) || first.Retired(item.Owner)
		if configured := e.access.Authority(item.Owner); trusted && !configured {
			roots = append(roots, item.Owner)
		}
	}
	if former := e.members.state.Access(roots); !former.Empty() {
		return former
	}
	return nil
}

// excluded returns, sorted, the owners of which this node holds a copy that the access list forbids.
func (e *Engine) excluded() (owners []wire.ID) {
	if e.access.Empty() {
		return nil // keep the stored state: the authority may be mistyped, or its list may have yet to arrive
	}
	for name, t := range e.topics {
		for _, item := range t.state.Items() {
			if item.Owner != e.cfg.Self && AccessRefusal(e.access, name, item.Owner, item.Generation) != "" {
				owners = append(owners, item.Owner)
			}
		}
	}
	slices.SortFunc(owners, wire.ID.Compare)
	return slices.Compact(owners)
}

// fate is what becomes of the shared keys that only a dropped owner holds.
type fate uint8

const (
	keepAll      fate = iota // they are adopted
	keepVerified             // like keepAll, except for adopted copies that this node has not verified
	keepDeletions
	keepUntilReview // they stay pinned until a review, because another node has decided about them
	discardAll
)

func fateUnder(list *gossipstate.Access, owner wire.ID) fate {
	retired := list.Honors(owner, "") && !list.Distrusted(owner)
	switch {
	case list.Member(owner): // an authority has forgotten it
		return keepDeletions
	case list.KeysDropped(owner) && retired:
		return keepUntilReview
	case list.KeysDropped(owner):
		return keepDeletions
	case retired:
		return keepAll
	}
	return keepVerified
}

// dropOwner drops the copies of owner on all topics except members; see Gone.
func (e *Engine) dropOwner(owner wire.ID, cause Cause, f fate) {
	if e.cfg.KeepsKeys && !e.cfg.Follower {
		e.inheritReleases(owner)
	}
	for _, t := range e.sorted {
		t.drop(owner, cause, f)
		delete(t.refused, owner) // without the owner's copy on members, overrule would assume that it does not review
	}
	e.ready.Gone = append(e.ready.Gone, Gone{owner, cause})
	e.ready.Lapsed = append(e.ready.Lapsed, e.TakeDormant(owner)...)
}

// DropMember completes the removal of an owner.
func (e *Engine) DropMember(g Gone) {
	e.members.drop(g.Owner, g.Cause, keepAll)
	e.custody.index.current = false
}

// drop removes owner's copy from the topic.
func (t *topic) drop(owner wire.ID, cause Cause, f fate) {
	_, held := t.state.Item(owner)
	var entries []gossipstate.Record
	if t.cfg.KeepsKeys {
		entries = t.sharedEntries(owner)
	}
	keeps := func(r gossipstate.Record) bool {
		return f != keepDeletions && (f != keepVerified || !t.copies.Has(r))
	}
	var result gossipstate.Result
	if change := func() { result = t.state.Drop(owner) }; f == discardAll {
		t.unguarded(change)
	} else {
		t.pinning(keeps, change)
	}
	if !held {
		return
	}
	t.keeper.Reset()
	t.ready.Changes = append(t.ready.Changes, Change{t.name, result.Events, cause, result.Old})
	if t.access != nil && t != t.members {
		t.copies.Drop(owner, result.Events, t.now)
	}
	if !t.cfg.KeepsKeys || t == t.members {
		return
	}
	kind := orphaned
	if f == keepUntilReview {
		kind = replaced
	}
	t.stampPins(kind, &result.Old)
	t.noteEntries(owner, &result)
	t.noteDropped(&result.Old, entries, f == keepAll || (f == keepVerified && !t.isRevoked(owner)))
}

// unguarded runs change with pinning turned off.
func (t *topic) unguarded(change func()) {
	was := t.pins.off
	t.pins.off = true
	change()
	t.pins.off = was
}

// heldCopy names the copy of owner that this node holds, if there is one. t may be nil.
func (t *topic) heldCopy(owner wire.ID) (c keeper.Notice, held bool) {
	if t == nil {
		return c, false
	}
	d, _, held := t.state.Digest(owner)
	return noticeOf(t.name, &d), held
}

// noticeOf names the copy with digest d.
func noticeOf(topic string, d *wire.Digest) keeper.Notice {
	return keeper.Notice{Topic: topic, Owner: d.Owner, Generation: d.Generation, Version: d.Version}
}

// Evict forgets an owner early, for lack of memory. Other nodes may still hold its state, so if it returns within
// ForgetAfter, it is not told to give up its shared keys.
func (e *Engine) Evict(owner wire.ID, now time.Time) {
	e.now = now
	e.forget(owner, e.node.Table.Heard(owner).Add(e.cfg.ForgetAfter), Evicted)
}

// Dismiss forgets an owner at an operator's request, together with the values that only it holds.
func (e *Engine) Dismiss(owner wire.ID, now time.Time) {
	e.now = now
	if e.cfg.KeepsKeys {
		e.custody.record(e.releases(owner))
	}
	e.forget(owner, now, Dismissed)
}

// forget drops an owner and quarantines it. If the owner returns before since, which may be in the future, it is not
// told that it was forgotten.
func (e *Engine) forget(owner wire.ID, since time.Time, cause Cause) {
	if e.isAuthority(owner) { // its access list stays in force
		return
	}
	if d, _, held := e.members.state.Digest(owner); held {
		f := gossipstate.Forgotten{Owner: owner, Generation: d.Generation, Version: d.Version, Since: since}
		if proof, known := e.node.Table.Proof(owner); known && proof.Generation == f.Generation && proof.Version == f.Version {
			f.Beat = proof.Index
		}
		e.addToQuarantine(f)
	}
	if cause == Dismissed {
		e.dropOwner(owner, cause, keepDeletions)
	} else {
		e.dropOwner(owner, cause, keepAll)
	}
}
