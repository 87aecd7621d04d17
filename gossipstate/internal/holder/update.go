// This file holds the path of an update, in the order in which it is taken:
//
//	from a peer:        spread.go, Receive (may it be held?), apply  \
//	                                                                   applied, notify
//	from this node:  Write, Commit, prepare (sign), install (store)  /

package holder

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Arrival describes how an update arrived.
type Arrival struct {
	From   wire.ID // the peer that sent it; this node for an import, and zero for its own change
	Cause  Cause
	Age    time.Duration // since the owner's last proof of life, as the sender knows it
	beat   *wire.Beat    // the owner's newest beat that the sender knows, unverified; may be nil
	Heard  bool          // the owner itself has just sent it
	passOn bool          // it was pushed without its messages
	lists  bool          // it came in the access exchange, which carries only authorities
}

var ownWrite = Arrival{Cause: CauseWrite, Heard: true}

// Receive admits and applies a verified update from a peer. All state of other owners enters through it. newer is true if the
// update is not applied and its digest is the newest seen of its owner.
func (h *Holder) Receive(tt *Topic, v *wire.Verified, a Arrival, now time.Time) (outcome gossipstate.Outcome, newer bool, err error) {
	if tt.Phase == TopicLeft {
		return gossipstate.Stale, false, nil
	}
	digest := &v.Update().Digest
	owner := digest.Owner
	if h.predatesChange(tt, owner, a, now) {
		h.count(countDropped, "not_member")
		return gossipstate.Stale, false, nil
	}
	if owner == h.Self {
		h.rollback.received(tt.Name, digest, h.Me.First)
		h.Life.Arriving(tt.Name, v.Update(), a.forLifetime(), now)
		if h.Me.Published {
			outcome, err = h.receiveOwn(tt, v, a, now)
			return outcome, false, err
		}
		if tt.Name == wire.Members {
			h.Me.noteLife(digest, a.beat)
		}
		if h.mayHideRevert(tt, digest) {
			outcome, err = h.collectLost(tt, v, a, now)
			return outcome, false, err
		}
	} else if why := h.Refusal(tt, v.Update(), a, now); why != "" {
		h.count(countDropped, why)
		return gossipstate.Stale, false, nil
	}
	if tt.Name != wire.Members && owner != h.Self {
		if !h.IsMember(owner) {
			if h.Capacity(h.Members(), now) > 0 {
				h.requestPull(h.Members(), owner, a.From, now)
			}
			h.count(countDropped, "owner_unknown")
			return gossipstate.Gap, false, nil
		}
	}
	if tt.Name == wire.Members && a.Cause != CauseImport && h.isNewOwner(owner) && !h.Admission.AllowNewOwner(now) {
		h.count(countDropped, "arrival_rate")
		return gossipstate.Stale, false, nil
	}
	if tt.Name == wire.Members {
		h.wake(owner, a.Age, now)
	}
	if owner != h.Self {
		if !h.reserveMemory(tt, digest, a, now) {
			return gossipstate.Stale, false, nil
		}
		h.Life.Arriving(tt.Name, v.Update(), a.forLifetime(), now)
	}
	return h.apply(tt, v, a, now)
}

// Refusal returns the reason to ignore another owner's update, or "" if there is none. u may lack its entries.
func (v *View) Refusal(tt *Topic, u *wire.Update, a Arrival, now time.Time) string {
	switch owner := u.Digest.Owner; {
	case owner.Weak():
		return "bad_identity"
	case a.lists && !v.IsAuthority(owner):
		return "not_authority"
	}
	return v.Life.Refusal(tt.Name, u, a.forLifetime(), now)
}

// apply applies an admitted update, and starts a pull or a recovery pull if it does not fit the held copy.
func (h *Holder) apply(tt *Topic, v *wire.Verified, a Arrival, now time.Time) (outcome gossipstate.Outcome, newer bool, err error) {
	u := v.Update()
	owner := u.Digest.Owner
	if tt.Name != wire.Members && !h.follows() {
		tt.State.SetOwnerTime(owner, h.timeOf(owner, h.env.Clock(), now)) // what arrives long expired is never shown
	}
	result, err := h.applyToState(tt, v, a.From, now)
	h.noteEquivocation(tt, owner, result.Equivocation)
	diverged := errors.Is(err, gossipstate.ErrDiverged)
	switch {
	case owner == h.Self && (diverged || err == nil && result.Outcome == gossipstate.Stale && h.mayBeLost(tt, &u.Digest, a.From)):
		outcome, err = h.collectLost(tt, v, a, now)
		return outcome, false, err
	case diverged:
		h.scheduleRecovery(tt, &u.Digest, now)
		return 0, false, err
	case errors.Is(err, gossipstate.ErrMixedParts):
		h.count(countDropped, "mixed_parts") // no peer can be blamed; fetch it again from a single one
		h.requestPull(tt, owner, a.From, now)
		return 0, false, err
	case errors.Is(err, gossipstate.ErrRootMismatch):
		h.count(countDropped, "root_mismatch")
		h.noteMismatch(tt, u)
		if a.Cause == CauseSync { // even for a flagged owner, because further syncs would only repeat the delta
			h.pulls.Request(h.PolicyView(now), tt.Key(owner), a.From, now)
		} else {
			h.requestPull(tt, owner, a.From, now)
		}
		h.pulls.Mismatch(tt.Key(owner))
		return 0, false, err
	case err != nil:
		h.count(countDropped, "replica_full")
		return 0, false, err
	}
	switch result.Outcome {
	case gossipstate.Applied:
		h.count(countApplied, string(a.Cause))
		if owner == h.Self {
			h.noteTakenBack(tt, &result)
		}
		h.applied(tt, owner, &result, a, now)
	case gossipstate.Gap:
		h.count(countDropped, "gap")
		newer = h.requestPull(tt, owner, h.sourceOf(u, a), now.Add(policy.GapDelay(u))) && h.pulls.Gap(tt.Key(owner), u.Digest)
	case gossipstate.Stale:
		if a.beat != nil && h.poll.received(owner) {
			h.Transitions(h.Live.Told(a.From, owner, *a.beat, now.Add(-a.Age), now))
		} else if a.Cause != CauseBeat { // every beat stream begins with a digest, known or not
			h.count(countDropped, "stale")
		}
	}
	return result.Outcome, newer, nil
}

// applyToState is the only caller of State.Apply.
func (h *Holder) applyToState(tt *Topic, v *wire.Verified, from wire.ID, now time.Time) (gossipstate.Result, error) {
	if u := v.Update(); u.Digest.Owner != h.Self && tt.lacksBeginning(u, from) {
		return gossipstate.Result{Outcome: gossipstate.Gap}, nil
	}
	if h.awaitsOwner(tt, &v.Update().Digest) {
		return gossipstate.Result{}, gossipstate.ErrDiverged
	}
	result, err := tt.State.Apply(v, from, now)
	if h.cfg.Tracer != nil {
		h.cfg.Tracer.Tried(tt, v, &result, err)
	}
	return result, err
}

// lacksBeginning reports whether u is the rest of a resumed snapshot, whose staged parts another session has completed
// meanwhile. That is no fault of the sender, and a delta brings what is missing.
func (tt *Topic) lacksBeginning(u *wire.Update, from wire.ID) bool {
	if u.Previous != 0 || u.More || len(u.Entries) >= int(u.Digest.Entries) {
		return false
	}
	held, _ := tt.State.Item(u.Digest.Owner)
	isLater := held.Generation == u.Digest.Generation && held.Version < u.Digest.Version
	return isLater && tt.State.Staged(u.Digest.Owner, from) == nil
}

// Write commits a write of the application, for which it deletes expendable keys if the quota requires that. The caller
// must have called SignSalvaged and CheckWrite.
func (h *Holder) Write(tt *Topic, mutations []gossipstate.Mutation, now time.Time) error {
	if tt.Own().MayEvict(h.Quota(tt), mutations) {
		mutations, _ = h.FitQuota(tt, mutations, now) // the commit reports the error
	}
	mutations, committed := h.correctExpiries(tt, mutations, now)
	_, err := h.Commit(tt, mutations, now)
	if err == nil {
		committed()
	}
	return err
}

// MarkUnconditional names this process in those mutations that write owned keys, which must depend on no condition. They then
// outrank the writes that this node has lost. It modifies mutations.
func (v *View) MarkUnconditional(mutations []gossipstate.Mutation) {
	for i := range mutations {
		m := &mutations[i]
		switch {
		case !strings.HasPrefix(m.Key, gossipstate.OwnedPrefix), gossipstate.Internal(m.Key):
		case m.Withdraw, m.Clock != 0, len(m.Ext) > 0: // it stands for an earlier write
		default:
			if ext := origin.MarkProcess(v.Me.Generation); len(m.ContentType)+len(ext) <= wire.MaxMeta {
				m.Ext = ext
			}
		}
	}
}

// WriteTogether commits the mutations of several writes at once. If valid is false, it has done nothing, and each write
// needs a commit of its own to get its error.
func (h *Holder) WriteTogether(tt *Topic, mutations []gossipstate.Mutation, now time.Time) (valid bool, err error) {
	mutations, committed := h.correctExpiries(tt, mutations, now)
	pending, err := h.prepare(tt, mutations, h.Life.ForgetBefore(tt.Name, now), now)
	if err != nil {
		return false, nil
	}
	if _, err = h.install(tt, pending, ownWrite, now); err == nil {
		committed()
	}
	return true, err
}

// Commit prepares a change of this node's own namespace, stores it, and then makes it visible and publishes it. After an error
// nothing has changed.
//
// A digest on members that changes no entry is published even if it cannot be stored. Nothing can be lost with it, since the next
// start takes a higher generation, and without new beat chains all peers would declare the node dead.
func (h *Holder) Commit(tt *Topic, mutations []gossipstate.Mutation, now time.Time) (gossipstate.Result, error) {
	return h.commitForgetting(tt, mutations, h.Life.ForgetBefore(tt.Name, now), now)
}

// commitForgetting is like Commit, with the time before which tombstones may be dropped: see gossipstate.State.Prepare.
func (h *Holder) commitForgetting(tt *Topic, mutations []gossipstate.Mutation, forgetBefore uint64, now time.Time) (gossipstate.Result, error) {
	pending, err := h.prepare(tt, mutations, forgetBefore, now)
	if err != nil {
		if h.Me.Writable() {
			h.count(countWrites, "refused")
		}
		return gossipstate.Result{}, err
	}
	return h.install(tt, pending, ownWrite, now)
}

// prepare signs a change of this node's own namespace. It has no effect.
func (h *Holder) prepare(tt *Topic, mutations []gossipstate.Mutation, forgetBefore uint64, now time.Time) (*gossipstate.Pending, error) {
	if !h.Me.Published {
		return nil, ErrStopped
	}
	if h.Me.Conflict {
		return nil, ErrIdentityConflict
	}
	if tt.Phase == TopicLeft {
		return nil, ErrTopicLeft
	}
	if tt.unrenewed != nil {
		return nil, tt.unrenewed
	}
	pending, err := tt.State.Prepare(h.selfOn(tt.Name), mutations, h.env.Sign, h.env.Wall(now), forgetBefore)
	if err == nil && h.cfg.Tracer != nil {
		h.cfg.Tracer.Prepared(tt, pending, mutations)
	}
	return pending, err
}

// install stores a prepared change of this node's own namespace, and then makes it visible and publishes it.
func (h *Holder) install(tt *Topic, pending *gossipstate.Pending, a Arrival, now time.Time) (gossipstate.Result, error) {
	recovered := a.Cause == CauseRecovered
	if recovered {
		h.Life.Recovering(tt.Name, pending, now)
		h.Disk.Recovering(tt.Name)
	}
	h.Life.Storing(tt.Name, pending)
	onlyProvesLife := tt.Name == wire.Members && len(pending.Changed())+len(pending.Removed()) == 0
	if err := h.Disk.StoreOwn(tt.Name, pending, now); err != nil && !onlyProvesLife {
		return gossipstate.Result{}, fmt.Errorf("%w: %w", ErrNotStored, err)
	}
	h.willInstall(tt, pending, now)
	result := h.Life.Install(tt.Name, pending, recovered)
	if tt.Name == wire.Members {
		h.Me.Signed = h.Me.Self
	}
	h.count(countWrites, "applied")
	h.applied(tt, h.Self, &result, a, now)
	h.driver.Publish(tt)
	return result, nil
}

// Announce sets a key on members, even if it cannot be stored.
func (h *Holder) Announce(key, value string, now time.Time) error {
	return h.announce([]gossipstate.Mutation{{Key: key, Value: []byte(value)}}, now)
}

func (h *Holder) announce(mutations []gossipstate.Mutation, now time.Time) error {
	tt := h.Members()
	pending, err := h.prepare(tt, mutations, 0, now)
	if err != nil {
		return err
	}
	_ = h.Disk.StoreOwn(tt.Name, pending, now) // the disk reports it, and retries
	result := tt.State.Install(pending)
	h.Me.Signed = h.Me.Self
	h.applied(tt, h.Self, &result, ownWrite, now)
	h.driver.Publish(tt)
	return nil
}

// applied runs after each change of an owner's copy, whether a peer or this node made it.
func (h *Holder) applied(tt *Topic, owner gossipstate.ID, result *gossipstate.Result, a Arrival, now time.Time) {
	digest, _, _ := tt.State.Digest(owner)
	tt.refreshItem(owner)
	delete(tt.mismatches, owner)
	tt.observe(&result.Old, &digest, a.Heard, now)
	if h.cfg.Tracer != nil {
		h.cfg.Tracer.Applied(tt, &result.Old, &digest, a)
	}
	if tt.Name == wire.Members {
		h.spreadNews(&digest, result, a, now)
	} else {
		h.passOn(tt, owner, result.Old.Version, a, now)
	}
	h.pulls.Applied(tt.Key(owner), &digest)
	remote := a.From != gossipstate.ID{}
	if remote {
		h.Disk.Changed(tt.Name, owner, result)
	} else if owner == h.Self && digest.Generation == h.Me.Generation {
		tt.own.add(digest.Item())
	}
	h.Life.Applied(tt.Name, owner, result, a.forLifetime(), now)
	if tt.Name == wire.Members {
		h.membersChanged(&digest, a, now)
		if h.access.affectedBy(owner, result) {
			h.reloadAccess(now)
		}
		h.reports.MemberChanged(owner)
	}
	h.notify(tt, result.Events, a.Cause)
	h.runLifetime(now)
	if remote {
		h.CopyAccessLists(now) // at once: a new authority may be restarted as the only one as soon as it has its grant
	}
}

// notify passes the events of one change to the watchers.
func (h *Holder) notify(tt *Topic, events []gossipstate.Event, cause Cause) {
	if tt.Name == wire.Members && slices.ContainsFunc(events, affectsMembership) {
		h.membership++
	}
	for i := range events {
		if e := &events[i]; strings.HasPrefix(e.Key, gossipstate.WorkPrefix) {
			tt.formerWork.note(e, CauseOf(e, cause, h.access.list.On(tt.Name)))
		}
	}
	h.driver.Notify(tt, events, cause)
}

func affectsMembership(e gossipstate.Event) bool { return e.Key != KeyRoundTrips }

// observe passes a change of an owner to the topic's pacer. Members is never paced, because failure detection depends on its speed.
func (tt *Topic) observe(old, d *gossipstate.Digest, fresh bool, now time.Time) {
	if tt.Name != wire.Members {
		tt.Pacer.Observe(old, d, fresh, now)
	}
}

// membersChanged passes a newer digest on members to the failure detector.
func (h *Holder) membersChanged(d *gossipstate.Digest, a Arrival, now time.Time) {
	h.News.Know(d.Owner)
	came := liveness.Arrival{Heard: now, Death: h.Disk.TakeDeath(d.Owner)}
	if a.beat != nil {
		came.Beat = a.beat.Index
	}
	if !a.Heard {
		came.Heard = now.Add(-a.Age)
	}
	if d.Owner != h.Self && h.Live.Status(d.Owner) == 0 {
		came.Way = h.way(a, d.Owner)
	}
	transitions, err := h.Engine.Updated(d, came, now)
	if err != nil {
		h.count(countDropped, "member_table_full")
		return
	}
	h.Transitions(transitions)
	h.noteGone(d.Owner) // its topics may have changed
	h.noteHolder(d.Owner)
	h.readRoundTrips(d)
}

// onDisk describes the origin of a member that was loaded from the store.
const onDisk = "on this node's disk"

// way describes, for people, how the first digest of owner arrived.
func (h *Holder) way(a Arrival, owner gossipstate.ID) string {
	switch {
	case a.From == gossipstate.ID{}:
		return onDisk
	case a.Cause == CauseImport:
		return "in an import"
	case a.From == owner:
		return fmt.Sprintf("in a %s of its own", a.Cause)
	default:
		return fmt.Sprintf("in a %s from %s", a.Cause, h.env.Name(a.From))
	}
}
