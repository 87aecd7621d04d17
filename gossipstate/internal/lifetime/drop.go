package lifetime

// This file drops and refuses the copies of other owners.

import (
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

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
		if !t.ruled { // what the rules hide in the store was not readable before
			t.unguarded(func() { t.emit(t.state.SetWriters(storedUnder.Writers()), Access) })
			t.ruled = list.Held() || (!e.started.IsZero() && !t.copies.resumed) // readers then see this node's own writes
		}
	}
	for _, owner := range e.excluded() {
		if old != nil && !old.Member(owner) && !list.Retired(owner) {
			e.dropOwner(owner, Access, discardAll) // its state predates the list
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
		honored := func(r gossipstate.Record) bool { return list.Honors(r.Owner, r.Entry.Key) }
		t.concedeForbidden()
		t.protectSuccessors(old, list)
		t.pins.ruling = true
		t.pinning(honored, func() { t.emit(t.state.SetWriters(list.Writers()), Access) })
		t.pins.ruling = false
		t.stampPins(orphaned, &wire.Digest{})
		t.checkPins()
	}
}

// formerAuthoritiesList returns the list under which this node has stored its state, if it has started with a new
// authority and first is that authority's list. Otherwise it returns nil. The node was then away during the change of
// authority, and must treat first as a change of the former list, not as the start of a private network.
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
		return nil // stored state outlasts a start with an authority that is mistyped, or whose list has yet to arrive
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
	keepVerified             // the same, except copies that this node has not verified
	keepDeletions
	keepUntilReview // another node has decided about them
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

// dropOwner drops the copies of owner, except that on members; see Gone.
func (e *Engine) dropOwner(owner wire.ID, cause Cause, f fate) {
	if e.cfg.Trusted && !e.cfg.Follower {
		e.inheritReleases(owner)
	}
	for _, t := range e.sorted {
		t.drop(owner, cause, f)
		delete(t.refused, owner) // without its copy on members, overrule would take it for an older release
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
	if t.cfg.Trusted {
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
	if !t.cfg.Trusted || t == t.members {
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

// unguarded runs a change that pins nothing.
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

// Evict forgets an owner early, for lack of memory. Other nodes may still hold its state, so it is not told to give up
// its shared keys if it returns within ForgetAfter.
func (e *Engine) Evict(owner wire.ID, now time.Time) {
	e.now = now
	e.forget(owner, e.node.Table.Heard(owner).Add(e.cfg.ForgetAfter), Evicted)
}

// Dismiss forgets an owner at an operator's request, together with the values that only it holds.
func (e *Engine) Dismiss(owner wire.ID, now time.Time) {
	e.now = now
	if e.cfg.Trusted {
		e.custody.record(e.releases(owner))
	}
	e.forget(owner, now, Dismissed)
}

// forget drops an owner and quarantines it. Until since, which may be in the future, the owner itself may return as if
// it had not been forgotten.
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
