// This file is the owner's side of recovery. A node that started on an older, empty or damaged store, or was reverted while it ran,
// learns from a peer's want that the peer holds a state which its own does not include. It then fetches the peer's copy, merges it
// and signs the result. recovery_peer.go is the peer's side.

package holder

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/eventlog"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/recovery"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// maxFetches is how many peers are asked for a lost state at one time. As a rule they all hold the same one. Guess.
	maxFetches = 4
	// RumorHold is how long rumors wait at most for the first sync after a peer has connected. Guess.
	RumorHold = 5 * time.Second
	// FetchHold replaces RumorHold while a connected peer is known to hold a lost state that has not arrived. Guess.
	FetchHold = 30 * time.Second
	// mergeRetry is the pause after a merge that failed, for lack of quota or disk space. Guess.
	mergeRetry = 5 * time.Second
	// loggedKeys is how many keys a log line about a recovery names.
	loggedKeys = 10
)

// fetchKey names the fetch of this node's own copy on one topic from one peer.
type fetchKey struct {
	topic string
	peer  gossipstate.ID
}

func (k fetchKey) compare(other fetchKey) int {
	return cmp.Or(cmp.Compare(k.topic, other.topic), k.peer.Compare(other.peer))
}

// recoveryState is what the node knows of recoveries in progress.
type recoveryState struct {
	fetches map[fetchKey]bool
	missing map[fetchKey]wire.Want    // lost states that connected peers showed before the node was checked
	blocked map[string]error          // by topic: why the last merge failed
	senders map[string]gossipstate.ID // by topic; see awaitsSender
	retryAt time.Time
	holders map[gossipstate.ID]*lostHolder

	synced    bool      // a full sync has ended well, whichever side began it
	checked   bool      // and no lost state is missing, or the wait has timed out: rumors wait no more
	holdSince time.Time // when a rumor first waited for that; zero if none has
}

func newRecoveryState() recoveryState {
	return recoveryState{
		fetches: map[fetchKey]bool{}, missing: map[fetchKey]wire.Want{}, blocked: map[string]error{},
		senders: map[string]gossipstate.ID{}, holders: map[gossipstate.ID]*lostHolder{},
	}
}

// keepsLineage reports whether this node's digests on topic carry a lineage. On members only an authority has keys that outlive its
// process, and a node without an access list may be one.
func (h *Holder) keepsLineage(topic string) bool {
	return topic != wire.Members || h.access.list != nil && (h.access.list.Authority(h.Self) || !h.access.list.Held())
}

// Lacks reports whether this node's state on tt is missing the writes that it had made at the given generation and version.
func (tt *Topic) Lacks(generation gossipstate.Generation, version gossipstate.Version) bool {
	own, _, _ := tt.State.Digest(tt.Self)
	return own.Lineage != "" && generation != 0 && generation != own.Generation && !gossipstate.Includes(&own, generation, version)
}

// withholds reports whether p's want must stay unanswered because p holds writes that this node has lost, and fetches those. A peer
// that does not know lineages would replace them with the answer.
func (h *Holder) withholds(tt *Topic, want wire.Want, p gossipstate.ID) bool {
	if want.Owner != h.Self {
		return false
	}
	if reportsFork(want) {
		h.checkFork(tt, p)
	}
	if !tt.Lacks(want.Generation, want.Version) && !h.showsHiddenFork(tt, want, p) {
		return false
	}
	if !tt.lost.Has(want.Generation, want.Version) {
		if !h.recovery.checked {
			h.recovery.missing[fetchKey{tt.Name, p}] = want
		}
		h.fetchOwn(tt, p)
	}
	return true
}

// showsHiddenFork reports whether p's want names a state that was lost in a revert, and p can return that state.
func (h *Holder) showsHiddenFork(tt *Topic, want wire.Want, p gossipstate.ID) bool {
	if !h.IsMember(p) || h.Access().ReadOnly(p) {
		return false
	}
	return tt.floorHidesFork(want.Generation, signedState{want.Version, want.Root})
}

// nextLost returns the newest returned state that has writes which this node lacks.
func (tt *Topic) nextLost() (next recovery.Returned, ok bool) {
	return tt.lost.Next(func(r recovery.Returned) bool {
		return tt.State.Lacks(tt.Self, r.State) || tt.floorHidesFork(r.Digest.Generation, stateOf(r.Digest.Item()))
	})
}

// reportsFork reports whether the sender of want holds a copy, but cannot continue it by a delta.
func reportsFork(want wire.Want) bool { return want.Generation != 0 && want.Version == 0 }

// checkFork follows p's report that two states of this node do not fit together. p holds one of them. If that is this node's own
// branch, only other holders have the lost one, and they ignore this node's lower versions. So it syncs with some of them too.
func (h *Holder) checkFork(tt *Topic, p gossipstate.ID) {
	if !h.keepsLineage(tt.Name) {
		return
	}
	h.fetchOwn(tt, p)
	if h.Established(p) {
		now := h.env.Now()
		h.fetchFrom(h.LiveHolders(tt.Name, now), now)
	}
}

// mayBeLost reports whether the state under d, which is not newer than this node's own, may have writes that this node lacks.
// Only the entries show a fork, so every copy that this node has asked for is examined.
func (h *Holder) mayBeLost(tt *Topic, d *gossipstate.Digest, from gossipstate.ID) bool {
	return tt.Lacks(d.Generation, d.Version) || h.recovery.fetches[fetchKey{tt.Name, from}]
}

// mayHideRevert reports whether a starting node must merge the newer state under d, although that seems to continue its own. The
// node may have been reverted before it stopped, and the floor of d would then remove its latest writes.
func (h *Holder) mayHideRevert(tt *Topic, d *gossipstate.Digest) bool {
	own, _, held := tt.State.Digest(h.Self)
	if !held || tt.Name == wire.Members || d.Compare(&own) <= 0 {
		return false
	}
	return min(d.Floor, own.Version) > h.Life.Ancestry(tt.Name).Settled
}

// isRecovering reports whether a state of this node on tt is being fetched from a peer, or waits to be merged.
func (h *Holder) isRecovering(tt *Topic) bool {
	for key := range h.recovery.fetches {
		if key.topic == tt.Name {
			return true
		}
	}
	_, waiting := tt.nextLost()
	return waiting
}

// pruneMissing forgets the missing states that have arrived, or whose holders have disconnected or only read.
func (h *Holder) pruneMissing() {
	maps.DeleteFunc(h.recovery.missing, func(key fetchKey, want wire.Want) bool {
		tt := h.topics[key.topic]
		if l := h.links[key.peer]; h.recovery.checked || l == nil || !l.TakesSyncs {
			return true
		}
		return !tt.Lacks(want.Generation, want.Version) || tt.lost.Has(want.Generation, want.Version)
	})
}

// fetchOwn asks p for its snapshot of this node. A failed fetch is repeated every second while rumors wait for it, and later at p's
// next want.
func (h *Holder) fetchOwn(tt *Topic, p gossipstate.ID) {
	key := fetchKey{tt.Name, p}
	if h.Me.Conflict || h.recovery.fetches[key] || len(h.recovery.fetches) >= policy.Share(h.Established(p), maxFetches) {
		return
	}
	h.recovery.fetches[key] = true
	h.driver.FetchOwn(tt, p, tt.lost.Want(p))
}

// FetchedOwn reports the end of a Driver.FetchOwn.
func (h *Holder) FetchedOwn(tt *Topic, from wire.ID, result policy.SessionResult, now time.Time) {
	delete(h.recovery.fetches, fetchKey{tt.Name, from})
	if result.OK && result.Truncated && result.Staged > 0 {
		h.fetchOwn(tt, from) // the budget of a relayed connection ended the session
	}
	h.releaseRumors(now)
}

// collectLost takes an update of a state that this node has lost. It fetches the snapshot if the update is a delta, and merges a
// state as soon as it is complete.
func (h *Holder) collectLost(tt *Topic, v *wire.Verified, a Arrival, now time.Time) (gossipstate.Outcome, error) {
	outcome, err := tt.lost.Add(v, a.From, now)
	switch {
	case err != nil:
		h.count(countDropped, "root_mismatch")
		return outcome, err
	case outcome == gossipstate.Gap:
		h.fetchOwn(tt, a.From)
	case outcome == gossipstate.Applied:
		if _, waiting := h.recovery.senders[tt.Name]; !waiting {
			h.recovery.senders[tt.Name] = a.From
		}
		err = h.mergeLost(tt, now)
	}
	return outcome, err
}

// awaitsSender reports whether a merge waits for the first sync with the peer that has sent the lost state. That sync
// brings the other owners' writes on which the lost ones were based, and those that have replaced them.
func (h *Holder) awaitsSender(tt *Topic, now time.Time) bool {
	l := h.links[h.recovery.senders[tt.Name]]
	if l == nil || tt.Name == wire.Members || now.Sub(l.since) >= RumorHold {
		return false
	}
	_, isMember := h.Members().State.Item(l.Owner) // a sync brings nothing of an owner that is still unknown or forgotten
	return !isMember || l.SyncedAt(tt).IsZero()
}

// mergeAwaited merges the lost states that need no longer wait for their senders.
func (h *Holder) mergeAwaited(now time.Time) {
	for _, tt := range h.all {
		if _, waiting := h.recovery.senders[tt.Name]; waiting {
			_ = h.mergeLost(tt, now) // RecoveryBlocked reports it
		}
	}
}

// mergeLost merges the lost states that wait on tt into this node's own, once it has published itself. After an error they go on
// waiting, and peers keep their copies.
func (h *Holder) mergeLost(tt *Topic, now time.Time) error {
	if h.awaitsSender(tt, now) {
		return nil
	}
	delete(h.recovery.senders, tt.Name)
	if !h.Me.Writable() {
		return nil
	}
	for {
		lost, waiting := tt.nextLost()
		if !waiting {
			delete(h.recovery.blocked, tt.Name)
			return nil
		}
		if err := h.merge(tt, lost, now); err != nil {
			if h.recovery.blocked[tt.Name] == nil {
				h.count(countRecovery, "blocked")
				h.driver.Log(Error, "cannot merge the writes that this node had lost; peers keep them and refuse its new writes until it can",
					"topic", tt.Name, "error", err)
			}
			h.recovery.blocked[tt.Name], h.recovery.retryAt = err, now.Add(mergeRetry)
			return err
		}
	}
}

func (h *Holder) merge(tt *Topic, lost recovery.Returned, now time.Time) error {
	if err := h.moveAbove(tt, &lost.Digest, now); err != nil {
		return err
	}
	if err := errors.Join(h.renew(now), h.SignSalvaged(tt, now)); err != nil {
		return err
	}
	returned := h.Life.Ancestry(tt.Name)
	returned.State, returned.Held, returned.Own = lost.State, h.versionHeldBy(tt, lost.From), tt.own.generations
	pending, recovered, err := tt.State.PrepareMerge(h.selfOn(tt.Name), returned, h.env.Sign, h.env.Wall(now), h.Life.ForgetBefore(tt.Name, now))
	if err != nil {
		return err
	}
	if h.cfg.Tracer != nil {
		h.cfg.Tracer.Prepared(tt, pending, nil)
	}
	agreed := h.env.Clock().Agreed
	ours := eventlog.BranchOf(tt.State, h.Self, agreed)
	_, err = h.install(tt, pending, Arrival{Heard: true, Cause: CauseRecovered}, now)
	if err != nil {
		return err
	}
	if repair := eventlog.BranchOf(tt.State, h.Self, agreed).Repair(ours, eventlog.BranchOf(lost.State, h.Self, agreed)); len(repair) > 0 {
		if _, err = h.Commit(tt, repair, now); err != nil {
			_, err = h.Commit(tt, repair[:1], now) // the head alone reports a gap
		}
		if err != nil {
			h.driver.Log(Warn, "cannot restore the events that this node had lost", "topic", tt.Name, "error", err)
		}
	}
	tt.Merged = pending.Digest().Version
	tt.own.noteMerged(&lost.Digest)
	if recovered.Reverted {
		h.rollback.noteRevert(slices.Contains(tt.own.generations, lost.Digest.Generation))
	}
	h.logRecovered(tt, recovered)
	_ = h.CommitDecided(h.Life.Expiry(tt.Name, now), now) // the engine repeats it
	return nil
}

// noteTakenBack logs what changed when this node took a peer's copy of its own state as a whole.
func (h *Holder) noteTakenBack(tt *Topic, result *gossipstate.Result) {
	if tt.joinedLate && result.Old.Generation == 0 {
		return // nothing was lost: the node erased its copy when it left the topic
	}
	var recovered gossipstate.Recovered
	for _, e := range result.Changed {
		switch {
		case tt.Name == wire.Members && !strings.HasPrefix(e.Key, gossipstate.AccessPrefix):
		case e.Tombstone:
			recovered.Deleted = append(recovered.Deleted, e.Key)
		default:
			recovered.Restored = append(recovered.Restored, e.Key)
		}
	}
	h.logRecovered(tt, recovered)
}

func (h *Holder) logRecovered(tt *Topic, got gossipstate.Recovered) {
	keys := slices.Concat(got.Restored, got.Deleted)
	if len(keys) == 0 {
		return
	}
	h.driver.Count(countRecovery, "restored", uint64(len(got.Restored)))
	h.driver.Count(countRecovery, "deleted", uint64(len(got.Deleted)))
	h.driver.Log(Warn, "recovered writes of this node that were missing from its store",
		"topic", tt.Name, "restored", len(got.Restored), "deleted", len(got.Deleted), "first_keys", keys[:min(len(keys), loggedKeys)])
}

// maintainRecovery retries fetches, merges and recovery pulls that failed, and lets rumors go that have waited long enough.
func (h *Holder) maintainRecovery(now time.Time) {
	for _, name := range h.names {
		tt := h.topics[name]
		tt.lost.Expire(now)
		if h.recovery.blocked[name] != nil && !now.Before(h.recovery.retryAt) {
			_ = h.mergeLost(tt, now) // RecoveryBlocked reports it
		}
	}
	h.mergeAwaited(now)
	h.pruneMissing()
	for _, key := range slices.SortedFunc(maps.Keys(h.recovery.missing), fetchKey.compare) {
		h.fetchOwn(h.topics[key.topic], key.peer)
	}
	h.rollback.decideRevert(&h.Me.Self, now)
	h.announceHolds(now)
	h.visitHolders(now)
	h.releaseRumors(now)
}

// HoldsRumors reports whether this node's rumors on tt must wait until it has checked what a peer holds of it. A peer that does not
// know lineages would take a rumor for the whole state. Subscribers that do not sync cause no wait.
func (h *Holder) HoldsRumors(tt *Topic, now time.Time) bool {
	r := &h.recovery
	h.pruneMissing()
	recovering := len(r.fetches)+len(r.missing)+len(r.senders) > 0
	if r.checked = r.checked || (r.synced && !recovering); r.checked || !h.keepsLineage(tt.Name) {
		return false
	}
	if h.randomLink(func(*Link) bool { return true }) == nil {
		// Gossipsub offers the messages of the last seconds to a peer that connects, so a node without connections publishes none.
		return !h.env.HasPeers()
	}
	if r.holdSince.IsZero() {
		r.holdSince = now
	}
	hold := RumorHold
	if len(r.missing)+len(r.senders) > 0 {
		hold = FetchHold
	}
	r.checked = now.Sub(r.holdSince) >= hold
	return !r.checked
}

// syncedFully follows a sync of all topics that has ended well.
func (h *Holder) syncedFully(now time.Time) {
	h.recovery.synced = true
	h.mergeAwaited(now)
	if h.Me.Published { // otherwise the accusations are not loaded yet
		h.Transitions(h.Live.Synced(now))
	}
	h.releaseRumors(now)
}

// releaseRumors publishes what HoldsRumors has kept back, if it need not wait any more.
func (h *Holder) releaseRumors(now time.Time) {
	for _, tt := range h.all {
		if own, _, _ := tt.State.Digest(h.Self); h.Me.Published && own.Version > tt.Published && !h.HoldsRumors(tt, now) {
			h.driver.Publish(tt)
		}
	}
}

// RecoveryBlocked returns why lost writes cannot be merged, or nil if none are waiting.
func (v *View) RecoveryBlocked() (err error) {
	for _, name := range v.names {
		if blocked := v.recovery.blocked[name]; blocked != nil {
			err = errors.Join(err, fmt.Errorf("topic %q: %w", name, blocked))
		}
	}
	return err
}
