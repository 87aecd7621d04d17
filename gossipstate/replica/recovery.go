package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/broadcast"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file is the owner's side of recovery. A node that started on an older, empty or damaged store learns from a peer's want that
// the peer holds a state which its own does not include. It then sends that peer nothing of its own, fetches the peer's copy, merges
// it and signs the result. recovery_peer.go is the peer's side.

const (
	// maxFetches is how many peers are asked for a lost state at one time. As a rule they all hold the same one. Guess.
	maxFetches = 4
	// rumorHold is how long rumors wait at most for the first sync after a peer has connected. Guess.
	rumorHold = 5 * time.Second
	// fetchHold replaces rumorHold while a connected peer is known to hold a lost state that has not arrived. Guess.
	fetchHold = 30 * time.Second
	// mergeRetry is the pause after a merge that failed, for lack of quota or disk space. Guess.
	mergeRetry = 5 * time.Second
	// loggedKeys is how many keys a log line about a recovery names.
	loggedKeys = 10
)

// CauseRecovered marks changes by which this node took back its own writes that its store had lost.
const CauseRecovered Cause = "recovered"

// CountRecovery is the name of the counter of this node's own keys that were taken back from peers, with the labels restored and
// deleted, and of merges that failed, with the label blocked.
const CountRecovery = "recovery"

// fetchKey names the fetch of this node's own copy on one topic from one peer.
type fetchKey struct {
	topic string
	peer  peer.ID
}

// recoveryState is what the loop knows of recoveries in progress.
type recoveryState struct {
	fetches map[fetchKey]bool
	missing map[fetchKey]wire.Want // lost states that connected peers showed before the node was checked
	blocked map[string]error       // by topic: why the last merge failed
	retryAt time.Time
	holders map[gossipstate.ID]*holder

	synced    bool      // a full sync has ended well, whichever side began it
	checked   bool      // and no lost state is missing, or the wait has timed out: rumors wait no more
	holdSince time.Time // when a rumor first waited for that; zero if none has
}

func newRecoveryState() recoveryState {
	return recoveryState{
		fetches: map[fetchKey]bool{}, missing: map[fetchKey]wire.Want{}, blocked: map[string]error{}, holders: map[gossipstate.ID]*holder{},
	}
}

// keepsLineage reports whether this node's digests on topic carry a lineage. On members only an authority has keys that outlive its
// process, and a node without an access list may be one.
func (t *loop) keepsLineage(topic string) bool {
	return topic != wire.Members || t.access.list != nil && (t.access.list.Authority(t.r.self) || !t.access.list.Held())
}

// lacks reports whether this node's state on tt is missing the writes that it had made at the given generation and version.
func (tt *topicState) lacks(generation gossipstate.Generation, version gossipstate.Version) bool {
	own, _, _ := tt.state.Digest(tt.self)
	return own.Lineage != "" && generation != 0 && generation != own.Generation && !gossipstate.Includes(&own, generation, version)
}

// withholds reports whether p's want must stay unanswered because p holds writes that this node has lost, and fetches those. A peer
// that does not know lineages would replace them with the answer.
func (t *loop) withholds(tt *topicState, want wire.Want, p peer.ID) bool {
	if want.Owner != t.r.self || !tt.lacks(want.Generation, want.Version) {
		return false
	}
	if !tt.lost.Has(want.Generation, want.Version) {
		if !t.recovery.checked {
			t.recovery.missing[fetchKey{tt.name, p}] = want
		}
		t.fetchOwn(tt, p)
	}
	return true
}

// pruneMissing forgets the missing states that have arrived or whose holders have disconnected.
func (t *loop) pruneMissing() {
	maps.DeleteFunc(t.recovery.missing, func(key fetchKey, want wire.Want) bool {
		tt := t.topics[key.topic]
		return t.recovery.checked || t.links[key.peer] == nil ||
			!tt.lacks(want.Generation, want.Version) || tt.lost.Has(want.Generation, want.Version)
	})
}

// fetchOwn asks p for its snapshot of this node. A failed fetch is repeated every second while rumors wait for it, and later at p's
// next want.
func (t *loop) fetchOwn(tt *topicState, p peer.ID) {
	key := fetchKey{tt.name, p}
	from, err := linkID(p)
	if err != nil || t.me.Conflict || t.recovery.fetches[key] || len(t.recovery.fetches) >= t.share(from, maxFetches) {
		return
	}
	t.recovery.fetches[key] = true
	want := tt.lost.Want(from)
	t.tasks.spawn(func(ctx context.Context) {
		s, err := t.r.withPeer(ctx, p, func(ctx context.Context, s *session) error { return s.pull(ctx, tt.name, []wire.Want{want}) })
		t.r.do(ctx, func(t *loop) {
			delete(t.recovery.fetches, key)
			if err == nil && s.truncated && s.staged > 0 {
				t.fetchOwn(tt, p) // the budget of a relayed connection ended the session
			}
			t.releaseRumors(time.Now())
		})
	})
}

// collectLost takes an update of a state that this node has lost. It fetches the snapshot if the update is a delta, and merges a
// state as soon as it is complete.
func (t *loop) collectLost(tt *topicState, v *wire.Verified, a arrival, now time.Time) (gossipstate.Outcome, error) {
	outcome, err := tt.lost.Add(v, a.sender(), now)
	switch {
	case err != nil:
		t.r.counters.one(CountDropped, "root_mismatch")
		return outcome, err
	case outcome == gossipstate.Gap:
		t.fetchOwn(tt, a.from)
	case outcome == gossipstate.Applied:
		err = t.mergeLost(tt, now)
	}
	return outcome, err
}

// mergeLost merges the lost states that wait on tt into this node's own, once it has published itself. After an error they go on
// waiting, and peers keep their copies.
func (t *loop) mergeLost(tt *topicState, now time.Time) error {
	if !t.me.Writable() {
		return nil
	}
	for {
		own, _, _ := tt.state.Digest(t.r.self)
		lost := tt.lost.Next(&own)
		if lost == nil {
			delete(t.recovery.blocked, tt.name)
			return nil
		}
		if err := t.merge(tt, lost, now); err != nil {
			if t.recovery.blocked[tt.name] == nil {
				t.r.counters.one(CountRecovery, "blocked")
				t.r.log.Error("cannot merge the writes that this node had lost; peers keep them and refuse its new writes until it can",
					"topic", tt.name, "error", err)
			}
			t.recovery.blocked[tt.name], t.recovery.retryAt = err, now.Add(mergeRetry)
			return err
		}
	}
}

func (t *loop) merge(tt *topicState, lost *gossipstate.State, now time.Time) error {
	if err := t.signSalvaged(tt, now); err != nil {
		return err
	}
	pending, recovered, err := tt.state.PrepareMerge(t.selfOn(tt.name), lost, t.r.sign, t.began, now, t.life.ForgetBefore(now))
	if err != nil {
		return err
	}
	ours := broadcast.BranchOf(tt.state, t.r.self, now)
	_, err = t.install(tt, pending, arrival{heard: true, path: string(CauseRecovered)}, now)
	if err != nil {
		return err
	}
	if repair := broadcast.BranchOf(tt.state, t.r.self, now).Repair(ours, broadcast.BranchOf(lost, t.r.self, now)); len(repair) > 0 {
		if _, err = t.commit(tt, repair, now); err != nil {
			_, err = t.commit(tt, repair[:1], now) // the head alone reports a gap
		}
		if err != nil {
			t.r.log.Warn("cannot restore the events that this node had lost", "topic", tt.name, "error", err)
		}
	}
	t.r.logRecovered(tt, recovered)
	_ = t.commitDecided(t.life.Expiry(tt.name, now), now) // the engine repeats it
	return nil
}

// noteTakenBack logs what changed when this node took a peer's copy of its own state as a whole.
func (r *Replica) noteTakenBack(tt *topicState, result *gossipstate.Result) {
	if tt.joinedLate && result.Old.Generation == 0 {
		return // nothing was lost: the node erased its copy when it left the topic
	}
	var recovered gossipstate.Recovered
	for _, e := range result.Changed {
		switch {
		case tt.name == wire.Members && !strings.HasPrefix(e.Key, gossipstate.AccessPrefix):
		case e.Tombstone:
			recovered.Deleted = append(recovered.Deleted, e.Key)
		default:
			recovered.Restored = append(recovered.Restored, e.Key)
		}
	}
	r.logRecovered(tt, recovered)
}

func (r *Replica) logRecovered(tt *topicState, got gossipstate.Recovered) {
	keys := slices.Concat(got.Restored, got.Deleted)
	if len(keys) == 0 {
		return
	}
	r.counters.add(CountRecovery, "restored", uint64(len(got.Restored)))
	r.counters.add(CountRecovery, "deleted", uint64(len(got.Deleted)))
	r.log.Warn("recovered writes of this node that were missing from its store",
		"topic", tt.name, "restored", len(got.Restored), "deleted", len(got.Deleted), "first_keys", keys[:min(len(keys), loggedKeys)])
}

// maintainRecovery retries fetches, merges and hand-backs that failed, and lets rumors go that have waited long enough.
func (t *loop) maintainRecovery(now time.Time) {
	for _, name := range t.r.topicNames() {
		tt := t.topics[name]
		tt.lost.Expire(now)
		if t.recovery.blocked[name] != nil && !now.Before(t.recovery.retryAt) {
			_ = t.mergeLost(tt, now) // Recovery reports it
		}
	}
	t.pruneMissing()
	for key := range t.recovery.missing {
		t.fetchOwn(t.topics[key.topic], key.peer)
	}
	t.announceHolds(now)
	t.visitHolders(now)
	t.releaseRumors(now)
}

// holdsRumors reports whether this node's rumors on tt must wait until it has checked what a peer holds of it. A peer that does not
// know lineages would take a rumor for the whole state. Subscribers that do not sync cause no wait.
func (t *loop) holdsRumors(tt *topicState, now time.Time) bool {
	r := &t.recovery
	t.pruneMissing()
	if r.checked = r.checked || r.synced && len(r.fetches) == 0 && len(r.missing) == 0; r.checked || !t.keepsLineage(tt.name) {
		return false
	}
	if t.randomLink(func(*link) bool { return true }) == nil {
		// Gossipsub offers the messages of the last seconds to a peer that connects, so a node without connections publishes none.
		return len(t.r.host.Network().Peers()) == 0
	}
	if r.holdSince.IsZero() {
		r.holdSince = now
	}
	hold := rumorHold
	if len(r.missing) > 0 {
		hold = fetchHold
	}
	r.checked = now.Sub(r.holdSince) >= hold
	return !r.checked
}

// syncedFully follows a sync of all topics that has ended well.
func (t *loop) syncedFully(now time.Time) {
	t.recovery.synced = true
	if t.me.Published { // otherwise the accusations are not loaded yet
		t.transitions(t.live.Synced(now))
	}
	t.news.release()
	t.releaseRumors(now)
}

// releaseRumors publishes what holdsRumors has kept back, if it need not wait any more.
func (t *loop) releaseRumors(now time.Time) {
	for _, tt := range t.topics {
		if own, _, _ := tt.state.Digest(t.r.self); t.me.Published && own.Version > tt.published && !t.holdsRumors(tt, now) {
			tt.wakePublisher()
		}
	}
}

// Recovery says whether this node has all its own writes that peers hold.
type Recovery struct {
	// Blocked is why writes that this node had lost cannot be merged into its state: it wraps *gossipstate.QuotaError or ErrNotStored.
	// Until they are merged, peers that hold them refuse this node's new writes on that topic. The merge is retried every 5 s. Nil when
	// nothing waits.
	Blocked error
	// Holders are live members that hold such writes and have not been able to hand them back, because neither side can dial the other
	// or the merge is blocked. They refuse this node's new writes meanwhile.
	Holders []peer.ID
}

// Recovery says whether this node has all its own writes that peers hold.
func (r *Replica) Recovery(ctx context.Context) (recovery Recovery, err error) {
	err = r.do(ctx, func(t *loop) {
		recovery.Holders = t.unreachedHolders()
		for _, name := range r.topicNames() {
			if blocked := t.recovery.blocked[name]; blocked != nil {
				recovery.Blocked = errors.Join(recovery.Blocked, fmt.Errorf("topic %q: %w", name, blocked))
			}
		}
	})
	return recovery, err
}
