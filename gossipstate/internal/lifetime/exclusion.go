package lifetime

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file applies a change of the secret to the state. What the excluded authors wrote before the change stays, and is adopted.
// What they may have written afterwards goes. For example:
//
//  1. X writes key j, and nodes A and B copy it. B is switched off.
//  2. A changes the secret without X. It drops X's copy, pins j and adopts it.
//  3. B starts before it has heard of that, and X overwrites B's key k there.
//  4. B receives the change, with the time by its own clock at which A last heard from it. A write of X has arrived since, so X is
//     a suspect on that topic. B sets all of X's values aside, and shows its own k again. It gets j from A.
//
// Invariant: this node serves no entry by a suspect after the change, whether as a copy, a pin or an adopted value of its own.
// Another node may know an earlier write of a suspect only from such an adopted value. It then adopts that write in turn.

const excludedRecord = "excluded/"

// Exclusion says who stays in a network after its secret has changed, or after it has become private.
type Exclusion struct {
	ID     string // the Engine applies each exclusion to a topic once
	Stays  func(author wire.ID) bool
	Until  time.Time // by this node's clock: the change was not complete before this
	Listed bool      // an access list drops the owners that do not stay
}

// excluded is the progress of the latest Exclusion on one topic.
type excluded struct {
	done    string // its ID, once the topic has no entry by a suspect
	changed bool   // since the last Save
	// pending is this node's own change, by key, until that is stored. It is nil before and afterwards.
	pending map[string]gossipstate.Mutation
}

// SetAside lists the values that an Exclusion has removed from a topic, sorted by key.
type SetAside struct {
	Topic  string
	Values []gossipstate.Record
}

// LoadExclusion reads the records that Exclude needs. wasUnlisted is whether the store may be of a network without authorities.
func (e *Engine) LoadExclusion(name string, read func(record string) ([]byte, error), wasUnlisted bool) error {
	t := e.topics[name]
	done, errDone := read(excludedRecord + name)
	times, errTimes := read(arrivalsRecord + name)
	index, errIndex := read(yieldedRecord + name)
	t.excluded.done, t.read = string(done), read
	if !t.arrivals.decode(times) && wasUnlisted && t.holdsWritesOfOthers() {
		t.arrivals.others, t.arrivals.changed = e.arrivalTime(), true // a release before 0.10 has stored them
	}
	_, _ = binary.Decode(index, binary.BigEndian, &t.yielded.parts) // a missing index has no parts
	if parts := &t.yielded.parts; parts.Next-parts.First > maxYieldedParts {
		parts.First, parts.Next = 0, 0
	}
	return errors.Join(errDone, errTimes, errIndex)
}

func (t *topic) holdsWritesOfOthers() bool {
	isOther := func(item wire.Item) bool { return item.Owner != t.cfg.Self }
	isAdopted := func(r gossipstate.Record) bool { return r.Author() != t.cfg.Self }
	if t == t.members {
		return false
	}
	return t.pins.active.len() > 0 || slices.ContainsFunc(t.state.Items(), isOther) || slices.ContainsFunc(t.state.Contested(t.cfg.Self), isAdopted)
}

// HasExclusion reports whether Exclude has been called.
func (e *Engine) HasExclusion() bool { return e.exclusion != nil }

// AwaitsExclusion reports whether a topic has writes from before the network was private, and no list has said which of them stay.
func (e *Engine) AwaitsExclusion(name string) bool {
	t := e.topics[name]
	return e.access != nil && e.access.Empty() && t.excluded.done == "" && !t.arrivals.isEmpty()
}

// Exclude applies x to the topics that have yet to get it. GiveUp then changes this node's own state.
func (e *Engine) Exclude(x Exclusion, now time.Time) {
	e.now, e.exclusion = now, &x
	for _, t := range e.sorted {
		if t.joined() && t.excluded.done != x.ID {
			t.dropSuspects()
		}
	}
	if e.members.excluded.done == x.ID {
		return
	}
	for _, item := range e.members.state.Items() {
		if !x.Listed && !e.stays(item.Owner) {
			e.dropOwner(item.Owner, Access, keepAll)
		}
	}
	for _, f := range e.Quarantine().All() {
		if !e.stays(f.Owner) && e.Quarantine().Lift(f.Owner) { // the next change would take it for a member
			e.quarantineEnded("expired", f.Owner)
		}
	}
	e.members.excluded = excluded{done: x.ID, changed: true}
}

func (e *Engine) stays(author wire.ID) bool { return author == e.cfg.Self || e.exclusion.Stays(author) }

// mayBeLate reports whether a write of author may have arrived after the change.
func (t *topic) mayBeLate(author wire.ID) bool {
	return t.arrivals.of(author) > t.exclusion.Until.UnixMilli()
}

func (t *topic) isSuspect(author wire.ID) bool { return t.mayBeLate(author) && !t.stays(author) }

func (t *topic) isBySuspect(r gossipstate.Record) bool {
	return r.Entry != nil && gossipstate.Shared(t.name, r.Entry.Key) && t.isSuspect(r.Author())
}

// dropSuspects removes the entries by suspects, and prepares the removal of those that this node has adopted.
func (t *topic) dropSuspects() {
	found := map[string]gossipstate.Record{} // for each key, preferably the entry that is shown
	note := func(r gossipstate.Record) {
		if t.isBySuspect(r) && (!found[r.Entry.Key].Live() || t.state.Get(r.Entry.Key) == r) {
			found[r.Entry.Key] = r
		}
	}
	for _, item := range t.state.Items() {
		for _, r := range t.state.ListOwned(item.Owner, "") {
			note(r)
		}
	}
	for p := range t.pins.active.all() {
		note(p.Record)
	}
	t.setAside(found)
	tainted := t.taintedOwners(found)
	for _, owner := range tainted {
		t.drop(owner, Access, keepAll)
		t.unpinSuspects()
	}
	t.unpinSuspects()
	pending := t.takeBackOwn(found)
	if len(found)+len(tainted)+len(pending) > 0 {
		t.receipts = receipts{changed: true} // a write that a suspect has replaced must not count as obsolete
		t.refused, t.objected, t.doubted = nil, nil, nil
	}
	if t.excluded.pending = pending; len(pending) == 0 {
		t.excluded = excluded{done: t.exclusion.ID, changed: true}
	}
}

func (t *topic) setAside(found map[string]gossipstate.Record) {
	aside := SetAside{Topic: t.name}
	for _, key := range slices.Sorted(maps.Keys(found)) {
		if found[key].Live() {
			aside.Values = append(aside.Values, found[key])
		}
	}
	if len(aside.Values) > 0 {
		t.ready.SetAside = append(t.ready.SetAside, aside)
	}
}

// taintedOwners returns the other owners whose copies must go. The suspects come first. If they have written, any member whose state
// has arrived since the change may have adopted their writes, or withdrawn its own. It repairs that when it hears of the change.
func (t *topic) taintedOwners(found map[string]gossipstate.Record) []wire.ID {
	var suspects, members []wire.ID
	for _, item := range t.state.Items() {
		switch owner := item.Owner; {
		case owner == t.cfg.Self:
		case t.isSuspect(owner):
			suspects = append(suspects, owner)
		case t.mayBeLate(owner), slices.ContainsFunc(t.state.Contested(owner), t.isBySuspect):
			members = append(members, owner)
		}
	}
	if len(suspects)+len(found) == 0 {
		return nil
	}
	return append(suspects, members...)
}

// unpinSuspects ends the pins of their writes, also in the store.
func (t *topic) unpinSuspects() {
	isSuspect := func(p pin) bool { return t.isBySuspect(p.Record) }
	for _, p := range t.pins.active.where(isSuspect) {
		t.unpin(p, Access)
	}
	for _, p := range t.pins.ended.where(isSuspect) {
		t.pins.ended.remove(p.Entry.Key)
		t.pins.changed = true
	}
}

// takeBackOwn returns the change that removes what this node has adopted from suspects, and writes the values again that it has
// given up for an excluded author. Those keep their clocks, so that a member's later write still wins. A value for which the quota
// has no room is pinned.
func (t *topic) takeBackOwn(found map[string]gossipstate.Record) map[string]gossipstate.Mutation {
	change := map[string]gossipstate.Mutation{}
	for key := range found {
		if mine := t.state.GetOwned(t.cfg.Self, key); t.isBySuspect(mine) {
			change[key] = gossipstate.Mutation{Key: key, Withdraw: mine.Live(), Delete: true, Clock: mine.Entry.Clock}
		}
	}
	own, _, _ := t.state.Digest(t.cfg.Self)
	for _, lost := range t.lostValues() {
		e := lost.Entry
		if own.Bytes += uint64(e.Size()); t.state.GetOwned(t.cfg.Self, e.Key).Entry == nil {
			own.Entries++
		}
		if !t.node.Space(t.name).Quota.Allow(&own) {
			t.setPin(pin{Record: lost, kind: orphaned, since: t.now, unnamed: true}, Access)
			continue
		}
		change[e.Key] = gossipstate.Mutation{
			Key: e.Key, Value: e.Value, ContentType: e.ContentType, Written: e.Written, Expires: e.Expires, Ext: e.Ext, Clock: e.Clock,
		}
	}
	return change
}

// lostValues returns, sorted by key, the values that this node has given up after the change, unless a member has replaced them.
func (t *topic) lostValues() (lost []gossipstate.Record) {
	byKey := map[string]gossipstate.Record{}
	for _, value := range t.yieldedSince(t.exclusion.Until.UnixMilli()) {
		entry, err := wire.UnmarshalEntry(value.Entry)
		switch r := (gossipstate.Record{Owner: t.cfg.Self, Entry: &entry}); {
		case err != nil, t.isBySuspect(r):
		case len(value.To) == len(wire.ID{}) && t.stays(wire.ID(value.To)):
			delete(byKey, entry.Key)
		default:
			byKey[entry.Key] = r
		}
	}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		replaces := func(r gossipstate.Record) bool { return !t.isBySuspect(r) && !r.Withdrawn() && succeeds(r, byKey[key]) }
		if !t.expired(byKey[key].Entry) && !slices.ContainsFunc(t.state.Writers(key), replaces) {
			lost = append(lost, byKey[key])
		}
	}
	return lost
}

// commitExclusion makes the change of takeBackOwn. The removed keys leave no tombstones, which would hide older values.
func (t *topic) commitExclusion(commit func(Commit)) {
	if t.excluded.pending == nil {
		return
	}
	c := Commit{Topic: t.name, Purpose: Exclude}
	for _, key := range slices.Sorted(maps.Keys(t.excluded.pending)) {
		m := t.excluded.pending[key]
		if c.Mutations = append(c.Mutations, m); m.Delete {
			c.ForgetBefore = gossipstate.ForgetAll
			put(&t.own.givingUp, key, true)
		}
	}
	commit(c)
	t.own.givingUp = nil
}

// noteOwnWrites ends the pending change of each key that this node has written, by commitExclusion or for the application.
func (t *topic) noteOwnWrites(change *gossipstate.Result) {
	if t.excluded.pending == nil {
		return
	}
	for _, e := range change.Changed {
		delete(t.excluded.pending, e.Key)
	}
	for _, key := range change.Removed {
		if t.excluded.pending[key].Delete {
			delete(t.excluded.pending, key)
		}
	}
	if len(t.excluded.pending) == 0 {
		t.excluded = excluded{done: t.exclusion.ID, changed: true}
	}
}

// mayBeTakenBack reports whether r is an adopted write that its owner may have removed only because of an Exclusion.
func (t *topic) mayBeTakenBack(r gossipstate.Record) bool {
	_, isMember := t.members.state.Item(r.Author())
	return t.exclusion != nil && r.Live() && !isMember
}

// saveExclusion is part of Save.
func (t *topic) saveExclusion(writeAfter func(record string, value []byte)) {
	if t.excluded.changed {
		writeAfter(excludedRecord+t.name, []byte(t.excluded.done))
		t.excluded.changed = false
	}
}
