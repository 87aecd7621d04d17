// This file holds retention: the quarantine of forgotten owners, and the dormant copies of owners that may have been forgotten while
// this node was down. In a trusted network custody.go decides whom to forget, and copies do not become dormant with age.

package replica

import (
	"errors"
	"math"
	"time"

	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	beatCheckRate  = 10 // beats of forgotten or dormant owners that are verified per second; each costs up to 4,096 hashes
	beatCheckBurst = 20
)

// retention decides what happens to owners that have been silent for a long time.
type retention struct {
	forgetAfter time.Duration // Liveness.ForgetAfter
	started     time.Time     // when this node finished loading its store
	lastLife    time.Time     // about when this node last ran before that; zero if unknown

	trusted bool // see Replica.trusted
	custody custody

	quarantine gossipstate.Quarantine // forgotten owners, which a peer with a longer memory must not bring back
	dormant    map[gossipstate.ID]*dormantOwner
	anchors    map[uint32]gossipstate.ID // dormant owners by the name of their beat anchor
	beatChecks *rate.Limiter
}

// dormantOwner is an owner that had been silent for so long, when the store was loaded, that all other nodes may have forgotten it.
// Its copies are neither served nor readable until the owner is heard or a peer offers them.
type dormantOwner struct {
	copies []dormantCopy // the members topic first
	until  time.Time     // when the owner is forgotten
}

type dormantCopy struct {
	topic string
	copy  wire.Verified
	known time.Time // when the owner was first seen; zero if unknown
}

// quarantineChange is a change of the quarantine, which the loop must store and count.
type quarantineChange struct {
	note  store.Note
	label string // of CountForget; empty if the change is not counted
}

func quarantineEnded(owner gossipstate.ID, label string) quarantineChange {
	return quarantineChange{store.Note{Owner: owner, Drop: true}, label}
}

func newRetention(forgetAfter time.Duration, trusted bool) retention {
	return retention{
		trusted: trusted, custody: newCustody(forgetAfter),
		forgetAfter: forgetAfter, dormant: map[gossipstate.ID]*dormantOwner{}, anchors: map[uint32]gossipstate.ID{},
		beatChecks: rate.NewLimiter(beatCheckRate, beatCheckBurst),
	}
}

// start records that the store has been loaded, and when this node last ran according to it.
func (r *retention) start(lastLife, now time.Time) { r.lastLife, r.started = lastLife, now }

// addToQuarantine quarantines an owner. If the quarantine is full, that evicts other entries.
func (r *retention) addToQuarantine(f gossipstate.Forgotten) []quarantineChange {
	changes := []quarantineChange{{note: store.Note{Owner: f.Owner, Forgotten: &store.Forgotten{
		Generation: f.Generation, Version: f.Version, Beat: f.Beat, Since: f.Since,
	}}}}
	for _, evicted := range r.quarantine.Add(f) {
		changes = append(changes, quarantineEnded(evicted, "evicted"))
	}
	return changes
}

// liftQuarantine ends the quarantine of an owner that has shown a newer proof of life.
func (r *retention) liftQuarantine(owner gossipstate.ID) []quarantineChange {
	if !r.quarantine.Lift(owner) {
		return nil
	}
	return []quarantineChange{quarantineEnded(owner, "returned")}
}

func (r *retention) expireQuarantine(now time.Time) (changes []quarantineChange) {
	for _, owner := range r.quarantine.Expire(now) {
		changes = append(changes, quarantineEnded(owner, "expired"))
	}
	return changes
}

// remembers reports whether owner is quarantined or dormant.
func (r *retention) remembers(owner gossipstate.ID) bool {
	_, quarantined := r.quarantine.Get(owner)
	return quarantined || r.dormant[owner] != nil
}

// refusal returns the reason to drop the update with digest d, or "" if there is none. If the update came with a beat from after its
// owner was forgotten, the quarantine is lifted. follows is whether this node is a follower.
func (r *retention) refusal(v ownerView, follows bool, tt *topicState, d *gossipstate.Digest, a arrival, now time.Time) (why string, changes []quarantineChange) {
	heard, readsNotices := now.Add(-a.age), r.trusted || follows
	if readsNotices && tt.name == wire.Members && (a.age > r.forgetAfter || r.quarantine.Refuses(d)) && r.custody.isNeeded(v, d.Owner, heard, now) {
		return "", nil // applying it lifts the quarantine
	}
	if tt.name != wire.Members {
		if _, quarantined := r.quarantine.Get(d.Owner); quarantined {
			return "quarantined", nil // only a digest on members can show that the owner is alive
		}
	} else if r.quarantine.Refuses(d) {
		if b := a.beat; b == nil || r.quarantine.RefusesBeat(d, b.Index) || !r.beatChecks.AllowN(now, 1) || !liveness.Proves(d, *b) {
			return "quarantined", nil
		}
		changes = r.liftQuarantine(d.Owner)
	}
	if _, _, held := tt.state.Digest(d.Owner); held || a.age <= r.forgetAfter {
		return "", changes
	}
	if readsNotices && a.cause() != CauseImport { // the sender may be keeping it for its shared keys, or after an outage
		if r.custody.notices.refresh(v); !r.custody.notices.isReleased(noticeOf(tt.name, d), heard) {
			return "", changes
		}
	}
	return "forgotten", changes // otherwise a replica that was offline for a long time would spread it again
}

// forgottenNotice returns the point at which a peer was forgotten, for the hello of a sync. It returns nil if the peer is not
// quarantined, or may still return without withdrawing its keys. selfForgotten is whether peers have forgotten this node.
func (r *retention) forgottenNotice(owner gossipstate.ID, selfForgotten bool, now time.Time) *wire.Forgotten {
	f, quarantined := r.quarantine.Get(owner)
	noOutage := selfForgotten && f.Since.Equal(r.outageGraceEnd()) // some peers ran the whole time, so the grace does not apply
	if !quarantined || f.Since.After(now) && !noOutage {
		return nil
	}
	return &wire.Forgotten{Generation: f.Generation, Version: f.Version}
}

// forgottenSince returns the time from which an owner whose retention ended at expired is told that it was forgotten.
//
// Normally that is expired itself. But if this node was down then, and for so long that running peers would have forgotten it too, the
// whole network may have been down, and no node has replaced the owner's keys. Telling every owner to withdraw its shared keys would
// leave nothing after a weekend without power. So each owner gets another ForgetAfter to return, even if this node restarts meanwhile.
func (r *retention) forgottenSince(expired time.Time) time.Time {
	last, long := r.lastLife, r.forgetAfter*7/8 // slightly less, because lastLife is stored only periodically
	if !last.IsZero() && last.Before(expired) && expired.Before(r.started) && r.started.Sub(last) >= long {
		return r.outageGraceEnd()
	}
	return expired
}

// outageGraceEnd returns the deadline for owners whose retention ended while this node was down. Their quarantine entries are
// recognized by having this value as Since.
func (r *retention) outageGraceEnd() time.Time { return r.started.Add(r.forgetAfter) }

// wasLongOffline reports whether, according to its store, this node was offline for so long that peers may have forgotten it.
func (r *retention) wasLongOffline(now time.Time) bool {
	offline := now.Sub(r.lastLife)
	return offline < 0 || offline >= r.forgetAfter/2
}

// dormancy reports whether a stored copy whose owner was last heard at the given time starts dormant, and until when it is kept. A time
// in the future means that the clock was wrong then or is wrong now, so it proves nothing.
func (r *retention) dormancy(heard, now time.Time) (until time.Time, dormant bool) {
	switch {
	case r.trusted:
		return now.Add(r.forgetAfter), false
	case heard.IsZero():
		return now.Add(r.forgetAfter / 2), false
	case heard.After(now):
		return now.Add(r.forgetAfter / 2), true
	default:
		return heard.Add(r.forgetAfter), now.Sub(heard) > r.forgetAfter/2
	}
}

// addDormant sets a verified copy aside.
func (r *retention) addDormant(c dormantCopy, until time.Time) {
	digest := &c.copy.Update().Digest
	o := r.dormant[digest.Owner]
	if o == nil {
		o = &dormantOwner{until: until}
		r.dormant[digest.Owner] = o
	}
	o.copies = append(o.copies, c)
	if c.topic == wire.Members {
		o.until = until // only the timestamp of the copy on members is kept up to date
		r.anchors[digest.BeatAnchor.Name()] = digest.Owner
	}
}

// takeDormant removes and returns the dormant copies of owner.
func (r *retention) takeDormant(owner gossipstate.ID) []dormantCopy {
	o := r.dormant[owner]
	if o == nil {
		return nil
	}
	delete(r.dormant, owner)
	if d := o.digest(); d != nil && r.anchors[d.BeatAnchor.Name()] == owner {
		delete(r.anchors, d.BeatAnchor.Name())
	}
	return o.copies
}

// digest returns the digest of the copy on the members topic, or nil if there is none.
func (o *dormantOwner) digest() *gossipstate.Digest {
	for i := range o.copies {
		if o.copies[i].topic == wire.Members {
			return &o.copies[i].copy.Update().Digest
		}
	}
	return nil
}

// provenAlive returns the dormant owner that b proves to be alive, if there is one.
func (r *retention) provenAlive(b wire.Beat, now time.Time) (owner gossipstate.ID, ok bool) {
	owner, ok = r.anchors[b.Anchor]
	return owner, ok && r.beatChecks.AllowN(now, 1) && liveness.Proves(r.dormant[owner].digest(), b)
}

// dormantAuthorities returns the dormant owners that are authorities, each with the time since it was last heard.
func (r *retention) dormantAuthorities(list *gossipstate.Access, now time.Time) map[gossipstate.ID]time.Duration {
	ages := map[gossipstate.ID]time.Duration{}
	for owner, o := range r.dormant {
		if list.Authority(owner) {
			ages[owner] = now.Sub(o.until.Add(-r.forgetAfter))
		}
	}
	return ages
}

// expireDormant quarantines the dormant owners that were not heard in time, and returns their copies by owner.
func (r *retention) expireDormant(now time.Time) (expired map[gossipstate.ID][]dormantCopy, changes []quarantineChange) {
	expired = map[gossipstate.ID][]dormantCopy{}
	for owner, o := range r.dormant {
		if o.until.After(now) {
			continue
		}
		if d := o.digest(); d != nil {
			f := gossipstate.Forgotten{Owner: owner, Generation: d.Generation, Version: d.Version, Since: r.forgottenSince(o.until)}
			changes = append(changes, r.addToQuarantine(f)...)
		}
		expired[owner] = r.takeDormant(owner)
	}
	return expired, changes
}

// recordQuarantine stores and counts changes of the quarantine.
func (t *loop) recordQuarantine(changes []quarantineChange) {
	for _, c := range changes {
		t.disk.note(c.note)
		if c.label != "" {
			t.r.counters.one(CountForget, c.label)
		}
	}
}

// forgetSilent forgets the owners whose time is over.
func (t *loop) forgetSilent(now time.Time) {
	c := &t.retention.custody
	if !t.retention.trusted {
		for _, owner := range t.live.ForgetCandidates(now) {
			t.forget(owner, now)
		}
		return
	}
	if !c.due(t.owners(), now) {
		return
	}
	review := c.review(t.owners(), t.me.returned, now)
	if review.retains || !review.undecided {
		t.disk.marks.set(markRetained, review.retains)
	}
	for _, released := range review.drop {
		t.dropCopy(t.topics[released.Topic], released.Owner, CauseForgotten)
	}
	if len(review.publish) > 0 {
		if !t.me.keeping() || t.disk.fault != nil {
			return
		}
		if _, err := t.commit(t.members(), review.publish, now); err != nil {
			t.r.log.Warn("cannot announce which silent members this node keeps; trying again", "error", err)
			return
		}
	}
	c.unpublished = nil
	for _, owner := range review.forget {
		t.forget(owner, now)
	}
}

// forget drops an owner from every topic and quarantines it. Until since, which may be in the future, the owner itself may return as if
// it had not been forgotten.
func (t *loop) forget(owner gossipstate.ID, since time.Time) {
	if t.owners().isAuthority(owner) {
		return
	}
	if digest, _, held := t.members().state.Digest(owner); held {
		f := gossipstate.Forgotten{Owner: owner, Generation: digest.Generation, Version: digest.Version, Since: since}
		if proof, known := t.live.Proof(owner); known && proof.Generation == f.Generation && proof.Version == f.Version {
			f.Beat = proof.Index
		}
		t.recordQuarantine(t.retention.addToQuarantine(f))
	}
	t.dropOwner(owner, CauseForgotten)
	t.r.counters.one(CountForget, "forgotten")
}

// dropOwner removes an owner from the failure detector and from every topic.
func (t *loop) dropOwner(owner gossipstate.ID, cause Cause) {
	t.transitions(t.live.Forget(owner, time.Now())) // first, while its name is still known
	if t.retention.trusted {
		t.retention.custody.inherit(t.owners(), owner, time.Now())
	}
	for _, tt := range t.topics {
		t.dropCopy(tt, owner, cause)
	}
	t.polls.noteRumorNeed(t.owners(), owner)
}

// dropCopy removes an owner from one topic.
func (t *loop) dropCopy(tt *topicState, owner gossipstate.ID, cause Cause) {
	result := tt.state.Drop(owner)
	if result.Outcome != gossipstate.Applied {
		return
	}
	tt.items.Delete(owner)
	tt.keeper.Reset()
	if t.r.gate != nil && t.retention.trusted && tt.name != wire.Members {
		tt.copies.Drop(owner, result.Events, time.Now())
	}
	clear(t.memory.rejected) // they may fit now
	tt.notify(result.Events, cause, t.access.list)
	t.disk.dirty(tt.name, owner).all()
}

// refusal returns the reason to drop another owner's update with digest d without applying it, or "" if there is none.
func (t *loop) refusal(tt *topicState, d *gossipstate.Digest, a arrival, now time.Time) string {
	if d.Owner.Weak() {
		return "bad_identity"
	}
	authority := t.owners().isAuthority(d.Owner)
	if a.lists && !authority {
		return "not_authority"
	}
	if why := t.access.refusal(tt.name, d.Owner, d.Generation); why != "" || authority {
		return why
	}
	why, changes := t.retention.refusal(t.owners(), t.r.follows, tt, d, a, now)
	t.recordQuarantine(changes)
	return why
}

// toldForgotten handles a peer's claim that it has forgotten this node. The claim counts only before the first publication, and only
// if this node's store agrees that it was offline for long. Otherwise any peer could make it withdraw its keys.
func (t *loop) toldForgotten(f *wire.Forgotten, now time.Time) {
	if f == nil || t.me.Published || t.me.returned {
		return
	}
	if !t.retention.wasLongOffline(now) {
		t.r.counters.one(CountForget, "disbelieved")
		return
	}
	t.me.returned = true
	t.r.counters.one(CountForget, "told")
}

// forgottenUpTo returns the version up to which peers have forgotten this node's stored state on topic, whose digest is held, or 0 if
// they have not. In a trusted network only a release shows that: a peer that has forgotten this node may never have held the topic.
func (r *retention) forgottenUpTo(v ownerView, topic string, held *gossipstate.Digest, returned bool) gossipstate.Version {
	switch {
	case returned && !r.trusted:
		return math.MaxUint64
	case !r.trusted || topic == wire.Members:
		return 0
	case returned:
		return r.custody.releasedUpTo(v, topic, held, time.Time{})
	case !r.lastLife.IsZero() && r.wasLongOffline(r.started):
		return r.custody.releasedUpTo(v, topic, held, r.lastLife)
	}
	return 0
}

// withdrawShared returns withdrawals for this node's live shared keys up to a version, which others may have written while it was
// forgotten. deletions rewrite its later tombstones, which go when the withdrawals are committed without a trace.
func (tt *topicState) withdrawShared(upTo gossipstate.Version) (withdrawals, deletions []gossipstate.Mutation) {
	for _, rec := range tt.state.ListOwned(tt.self, "") {
		switch e := rec.Entry; {
		case !gossipstate.Shared(tt.name, e.Key):
		case rec.Live() && e.Version <= upTo:
			withdrawals = append(withdrawals, gossipstate.Mutation{Key: e.Key, Withdraw: true})
		case !rec.Live() && e.Version > upTo:
			deletions = append(deletions, gossipstate.Mutation{Key: e.Key, Delete: true, Clock: e.Clock, Written: e.Written, Ext: e.Ext})
		}
	}
	return withdrawals, deletions
}

// wake applies the dormant copies of an owner whose latest proof of life has the given age.
func (t *loop) wake(owner gossipstate.ID, age time.Duration, now time.Time) {
	for _, c := range t.retention.takeDormant(owner) {
		tt := t.topics[c.topic]
		if c.topic != wire.Members && !t.owners().isMember(owner) {
			t.disk.dirty(c.topic, owner).all() // its copy on members could not be applied
			continue
		}
		result, err := tt.state.Apply(&c.copy, t.r.self, now)
		if err != nil {
			t.r.counters.one(CountDropped, storedFaultLabel(err))
			t.r.log.Warn("cannot apply a stored copy; it will be fetched again", "topic", tt.name, "owner", owner, "error", err)
		}
		if err != nil || result.Outcome != gossipstate.Applied { // without an error, a newer copy is already there
			t.disk.dirty(c.topic, owner).all() // later changes are not relative to the copy on disk
			continue
		}
		t.r.counters.one(CountForget, "woken")
		tt.refreshItem(owner)
		if c.topic == wire.Members {
			t.membersChanged(&c.copy.Update().Digest, arrival{age: age}, now)
			t.live.Recall(owner, c.known)
		}
		tt.notify(result.Events, CauseSync, t.access.list)
		t.withdrawBeaten(tt, &result, now)
	}
}

// storedFaultLabel returns the label of CountDropped for a stored copy that does not fit, or does not match its root.
func storedFaultLabel(err error) string {
	if errors.Is(err, gossipstate.ErrLimit) {
		return "replica_full"
	}
	return "stored_damaged"
}

// expireDormant forgets the dormant owners that were not heard in time.
func (t *loop) expireDormant(now time.Time) {
	expired, changes := t.retention.expireDormant(now)
	t.recordQuarantine(changes)
	for owner, copies := range expired {
		for _, c := range copies {
			t.topics[c.topic].recordDormantRemovals(c.copy.Update(), now)
			t.disk.dirty(c.topic, owner).all()
		}
		t.r.counters.one(CountForget, "forgotten")
	}
}
