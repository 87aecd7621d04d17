package replica

import (
	"errors"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	beatCheckRate  = 10 // beats a second that are checked for owners who are forgotten or dormant; each costs up to 4,096 hashes
	beatCheckBurst = 20 // at one time
)

// forget drops an owner from every topic and puts it into quarantine, so that a peer that remembers longer does not bring it back. Until
// since, which may lie ahead, the owner itself may come back as if it had not been forgotten.
func (t *loop) forget(owner gossipstate.ID, since time.Time) {
	if t.isAuthority(owner) {
		return
	}
	if digest, _, held := t.members().state.Digest(owner); held {
		f := gossipstate.Forgotten{Owner: owner, Generation: digest.Generation, Version: digest.Version, Since: since}
		if proof, known := t.live.Proof(owner); known && proof.Generation == f.Generation && proof.Version == f.Version {
			f.Beat = proof.Index
		}
		t.quarantineOwner(f)
	}
	t.transitions(t.live.Forget(owner, time.Now())) // while its name is known
	for _, tt := range t.topics {
		t.drop(tt, owner, CauseForgotten)
	}
	t.r.counters.one(CountForget, "forgotten")
}

// drop takes an owner's copy out of a topic, if there is one.
func (t *loop) drop(tt *topicState, owner gossipstate.ID, cause Cause) {
	result := tt.state.Drop(owner)
	if result.Outcome != gossipstate.Applied {
		return
	}
	tt.items.Delete(owner)
	clear(t.unfit)
	tt.notify(result.Events, cause, t.access)
	t.disk.dirty(tt.name, owner).all()
}

func (t *loop) quarantineOwner(f gossipstate.Forgotten) {
	t.disk.note(store.Note{Owner: f.Owner, Forgotten: &store.Forgotten{
		Generation: f.Generation, Version: f.Version, Beat: f.Beat, Since: f.Since,
	}})
	for _, evicted := range t.quarantine.Add(f) {
		t.r.counters.one(CountForget, "evicted")
		t.disk.note(store.Note{Owner: evicted, Drop: true})
	}
}

// liftQuarantine follows a larger proof of life of an owner.
func (t *loop) liftQuarantine(owner gossipstate.ID) {
	if t.quarantine.Lift(owner) {
		t.r.counters.one(CountForget, "returned")
		t.disk.note(store.Note{Owner: owner, Drop: true})
	}
}

// expireRetention ends what is remembered of forgotten owners when its time is over.
func (t *loop) expireRetention(now time.Time) {
	for _, owner := range t.quarantine.Expire(now) {
		t.r.counters.one(CountForget, "expired")
		t.disk.note(store.Note{Owner: owner, Drop: true})
	}
	t.expireDormant(now)
	t.expireEvidence()
	t.unfit.expire(now)
}

// refusal is the reason for which an update of another owner is not looked at, "" for none.
func (t *loop) refusal(tt *topicState, d *gossipstate.Digest, a arrival, now time.Time) string {
	if d.Owner.Weak() {
		return "bad_identity"
	}
	if a.lists && !t.isAuthority(d.Owner) {
		return "not_authority"
	}
	if why := t.unwanted(tt, d.Owner, d.Generation); why != "" || t.isAuthority(d.Owner) {
		return why
	}
	if tt.name != wire.Members {
		if _, quarantined := t.quarantine.Get(d.Owner); quarantined {
			return "quarantined" // its digest on members shows whether it lives
		}
	} else if t.quarantine.Refuses(d) && !t.liftedByBeat(d, a.beat, now) {
		return "quarantined"
	}
	if _, _, held := tt.state.Digest(d.Owner); !held && a.age > t.r.cfg.Liveness.ForgetAfter {
		return "forgotten" // a replica that was away for long would teach it to all again
	}
	return ""
}

// liftedByBeat ends the quarantine of d's owner when b is a beat of it that is newer than when it was forgotten.
func (t *loop) liftedByBeat(d *gossipstate.Digest, b *wire.Beat, now time.Time) bool {
	if b == nil || t.quarantine.RefusesBeat(d, b.Index) || !t.lifeChecks.AllowN(now, 1) || !liveness.Proves(d, *b) {
		return false
	}
	t.liftQuarantine(d.Owner)
	return true
}

// newestBeat is the newest beat known of owner, to go with its copy of members; nil when there is none, and elsewhere.
func (t *loop) newestBeat(topic string, owner gossipstate.ID) *wire.Beat {
	if topic != wire.Members {
		return nil
	}
	b, known := t.live.NewestBeat(owner)
	if owner == t.r.self && t.me.Published && t.me.Beat(time.Now()) > 0 {
		b, known = t.me.Chain.Beat(t.me.Beat(time.Now())), true
	}
	if !known {
		return nil
	}
	return &b
}

// forgottenAs tells owner, a peer that says hello, at which point it was forgotten here; nil when it was not, or when that
// means nothing yet.
func (t *loop) forgottenAs(owner gossipstate.ID) *wire.Forgotten {
	f, there := t.quarantine.Get(owner)
	early := t.me.returned && f.Since.Equal(t.graceEnds()) // there were peers all the while: they have forgotten this node
	if !there || f.Since.After(time.Now()) && !early {
		return nil
	}
	return &wire.Forgotten{Generation: f.Generation, Version: f.Version}
}

// forgottenSince is from when on an owner whose time ran out at over is told that it was forgotten: from then on, as a rule. But if this
// node was down then, and for so long that peers who were up would have forgotten it too, all may have been down, and nobody has
// replaced what the owner said. If all were told to drop what they share, nothing would be left after a weekend without power. So
// each has as long again to come back, also when this node starts anew meanwhile.
func (t *loop) forgottenSince(over time.Time) time.Time {
	last, long := t.me.lastLife, t.r.cfg.Liveness.ForgetAfter*7/8 // a little less: lives are stamped now and then
	if !last.IsZero() && last.Before(over) && over.Before(t.began) && t.began.Sub(last) >= long {
		return t.graceEnds()
	}
	return over
}

// graceEnds is until when those may come back whose time was over while this node was away. In quarantine they are known by this Since.
func (t *loop) graceEnds() time.Time { return t.began.Add(t.r.cfg.Liveness.ForgetAfter) }

// toldForgotten follows a peer's word that it has forgotten this node. It counts before the first publication alone, and only
// when this node was away for long by its own stamps too: else any peer could have it withdraw what it wrote.
func (t *loop) toldForgotten(f *wire.Forgotten, now time.Time) {
	if f == nil || t.me.Published || t.me.returned {
		return
	}
	if !t.wasAwayForLong(now) {
		t.r.counters.one(CountForget, "disbelieved")
		return
	}
	t.me.returned = true
	t.r.counters.one(CountForget, "told")
}

// wasAwayForLong says whether peers may have forgotten this node, by its own stamps.
func (t *loop) wasAwayForLong(now time.Time) bool {
	away := now.Sub(t.me.lastLife)
	return away < 0 || away >= t.r.cfg.Liveness.ForgetAfter/2
}

// sharedOf are the keys of this node's live entries that others may have written meanwhile.
func (t *loop) sharedOf(tt *topicState) []gossipstate.Mutation {
	var all []gossipstate.Mutation
	for _, rec := range tt.state.ListOwned(t.r.self, "") {
		if rec.Live() && gossipstate.Shared(tt.name, rec.Entry.Key) {
			all = append(all, gossipstate.Mutation{Key: rec.Entry.Key, Withdraw: true})
		}
	}
	return all
}

// dormant is a stored copy whose owner was silent for so long, when it was loaded, that it may have been forgotten by all:
// nobody is told of it and nobody reads it until its owner is heard or a peer offers it.
type dormant struct {
	topic string
	copy  wire.Verified
	known time.Time // when its owner was first seen; zero: not known
}

// sleepers are the dormant copies of all topics, as many as were on disk.
type sleepers struct {
	copies map[gossipstate.ID][]dormant // members first
	until  map[gossipstate.ID]time.Time // then the owner is forgotten
	names  map[uint32]gossipstate.ID    // by the name of their anchor
}

func newSleepers() sleepers {
	return sleepers{copies: map[gossipstate.ID][]dormant{}, until: map[gossipstate.ID]time.Time{}, names: map[uint32]gossipstate.ID{}}
}

// add lays a verified copy aside.
func (s *sleepers) add(d dormant, until time.Time) {
	digest := &d.copy.Update().Digest
	s.copies[digest.Owner] = append(s.copies[digest.Owner], d)
	if _, known := s.until[digest.Owner]; !known || d.topic == wire.Members {
		s.until[digest.Owner] = until // the stamp beside a copy of members is kept up to date
	}
	if d.topic == wire.Members {
		s.names[digest.BeatAnchor.Name()] = digest.Owner
	}
}

// take removes and returns what is laid aside of owner.
func (s *sleepers) take(owner gossipstate.ID) []dormant {
	copies := s.copies[owner]
	delete(s.copies, owner)
	delete(s.until, owner)
	for i := range copies {
		name := copies[i].copy.Update().Digest.BeatAnchor.Name()
		if copies[i].topic == wire.Members && s.names[name] == owner {
			delete(s.names, name)
		}
	}
	return copies
}

// digest is that of owner's dormant copy on members, nil when there is none.
func (s *sleepers) digest(owner gossipstate.ID) *gossipstate.Digest {
	for i := range s.copies[owner] {
		if s.copies[owner][i].topic == wire.Members {
			return &s.copies[owner][i].copy.Update().Digest
		}
	}
	return nil
}

// sleepsUntil says whether a copy whose owner was last heard at stamp is to lie dormant, and until when it is kept. A stamp in
// the future comes from a clock that was wrong then or is now: it says nothing.
func (t *loop) sleepsUntil(stamp, now time.Time) (until time.Time, dormant bool) {
	forgetAfter := t.r.cfg.Liveness.ForgetAfter
	switch {
	case stamp.IsZero():
		return now.Add(forgetAfter / 2), false
	case stamp.After(now):
		return now.Add(forgetAfter / 2), true
	default:
		return stamp.Add(forgetAfter), now.Sub(stamp) > forgetAfter/2
	}
}

// wake takes in the dormant copies of an owner that proved its life age ago.
func (t *loop) wake(owner gossipstate.ID, age time.Duration, now time.Time) {
	for _, d := range t.sleepers.take(owner) {
		tt := t.topics[d.topic]
		if _, _, known := t.members().state.Digest(owner); !known && d.topic != wire.Members {
			t.disk.dirty(d.topic, owner).all() // its copy of members could not be taken
			continue
		}
		result, err := tt.state.Apply(&d.copy, t.r.self, now)
		if err != nil || result.Outcome != gossipstate.Applied {
			t.notWoken(tt, owner, err)
			continue
		}
		t.r.counters.one(CountForget, "woken")
		tt.refreshItem(owner)
		if d.topic == wire.Members {
			t.membersChanged(&d.copy.Update().Digest, arrival{age: age}, now)
			t.live.Recall(owner, d.known)
		}
		tt.notify(result.Events, CauseSync, t.access)
		t.withdrawBeaten(tt, &result, now)
	}
}

// notWoken follows a dormant copy that could not be taken in: it does not match its root, finds no room, or, err being nil, a
// newer one was there before it.
func (t *loop) notWoken(tt *topicState, owner gossipstate.ID, err error) {
	t.disk.dirty(tt.name, owner).all() // what is on disk is not what later changes are against
	if err == nil {
		return
	}
	label := "stored_damaged"
	if errors.Is(err, gossipstate.ErrLimit) {
		label = "replica_full"
	}
	t.r.counters.one(CountDropped, label)
	t.r.log.Warn("a stored copy cannot be taken in; it will be fetched again", "topic", tt.name, "owner", owner, "error", err)
}

// wakeByBeat takes in the copies of the dormant owner that b proves alive, and says whether there was one.
func (t *loop) wakeByBeat(b wire.Beat, now time.Time) bool {
	owner, known := t.sleepers.names[b.Anchor]
	if !known || !t.lifeChecks.AllowN(now, 1) || !liveness.Proves(t.sleepers.digest(owner), b) {
		return false
	}
	t.wake(owner, 0, now)
	return true
}

// wakeAuthorities takes in the dormant copies of authorities, whose lists count however long they are silent, and says whether there
// were any: their lists may name others.
func (t *loop) wakeAuthorities(now time.Time) (woken bool) {
	for owner, until := range t.sleepers.until {
		if t.access.Authority(owner) {
			t.wake(owner, now.Sub(until.Add(-t.r.cfg.Liveness.ForgetAfter)), now)
			woken = true
		}
	}
	return woken
}

// expireDormant forgets dormant owners of whom nothing was heard until their time was over.
func (t *loop) expireDormant(now time.Time) {
	for owner, until := range t.sleepers.until {
		if until.After(now) {
			continue
		}
		if d := t.sleepers.digest(owner); d != nil {
			t.quarantineOwner(gossipstate.Forgotten{
				Owner: owner, Generation: d.Generation, Version: d.Version, Since: t.forgottenSince(until),
			})
		}
		for _, copy := range t.sleepers.take(owner) {
			t.topics[copy.topic].recordDormantRemovals(copy.copy.Update(), now)
			t.disk.dirty(copy.topic, owner).all()
		}
		t.r.counters.one(CountForget, "forgotten")
	}
}
