package lifetime

import (
	"iter"
	"math/rand/v2"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file holds the decisions that an Engine hands to its driver. For example:
//
//  1. During a Tick on node B, a pinned value expires, and a topic needs a review.
//  2. The Engine changes the state, and queues the resulting events and a request for a sync.
//  3. The driver calls Ready, notifies the watchers, and starts the sync.
//  4. The driver ranges over Commits, and signs and stores each one, such as an adoption or a withdrawal.

// Cause is why a copy was dropped, or why readers see a change that no update made.
type Cause uint8

const (
	Synced    Cause = iota // a review has shown what became of a pinned entry
	Silent                 // the owner was forgotten
	Evicted                // the owner was forgotten early, for lack of memory
	Dismissed              // an operator had the owner forgotten, together with its keys
	Access                 // the access list has changed
	Expired                // a pinned value has expired
)

// Ready is what the Engine has done to the states since the last call of Engine.Ready, and what it asks for.
type Ready struct {
	Changes    []Change
	Gone       []Gone
	Quarantine []QuarantineChange
	Lapsed     []Dormant    // dormant copies to erase from the store
	Sync       []policy.Key // topics, and the peers to sync them with; see RequestSync
	Overrides  []Override
	SetAside   []SetAside // to be stored before the copies are
}

// Change is a change of one topic, for watchers and the store.
type Change struct {
	Topic   string
	Events  []gossipstate.Event
	Cause   Cause
	Dropped wire.Digest // of the copy that was dropped; zero if none was
}

// Gone is an owner whose copies have been dropped, except the one on members, which holds its name. The driver removes
// the owner from the failure detector, and then calls DropMember.
type Gone struct {
	Owner wire.ID
	Cause Cause
}

// Override lists keys that were removed without a later write, as an exception to rule 1.
type Override struct {
	Topic  string
	Reason Reason
	Keys   []string
}

// Reason is the reason for an Override.
type Reason string

const (
	// NotPermitted means that entries were hidden by a write rule before any permitted writer had them.
	NotPermitted Reason = "not_permitted"
)

// Ready returns the pending decisions, or nil if there are none.
func (e *Engine) Ready() *Ready {
	if r := &e.ready; len(r.Changes)+len(r.Gone)+len(r.Quarantine)+len(r.Lapsed)+len(r.Sync)+len(r.Overrides)+len(r.SetAside) == 0 {
		return nil
	}
	taken := e.ready
	e.ready = Ready{}
	return &taken
}

// emit queues events that are sorted by key. They are appended to the previous Change if possible, because a Change
// takes more memory than an event, and a review may end the pins of all keys at once.
func (t *topic) emit(events []gossipstate.Event, cause Cause) {
	if len(events) == 0 {
		return
	}
	next := Change{Topic: t.name, Events: events, Cause: cause}
	if n := len(t.ready.Changes); n > 0 && t.ready.Changes[n-1].continuesWith(&next) {
		previous := &t.ready.Changes[n-1]
		previous.Events = append(previous.Events, events...)
		return
	}
	t.ready.Changes = append(t.ready.Changes, next)
}

// maxJoined is the number of events at which a Change is full, so that appending never copies a large slice.
const maxJoined = 256

// continuesWith reports whether c can take the events of next, and still name each key once and in order.
func (c *Change) continuesWith(next *Change) bool {
	if c.Topic != next.Topic || c.Cause != next.Cause || c.Dropped.Version != 0 {
		return false
	}
	return len(c.Events) < maxJoined && c.Events[len(c.Events)-1].Key < next.Events[0].Key
}

func (t *topic) override(reason Reason, keys []string) {
	if len(keys) > 0 {
		t.ready.Overrides = append(t.ready.Overrides, Override{t.name, reason, keys})
	}
}

// Commit is a change of this node's own namespace: the arguments of gossipstate.State.Prepare.
type Commit struct {
	Topic        string
	Purpose      Purpose
	Mutations    []gossipstate.Mutation
	ForgetBefore uint64
}

// Purpose describes what a Commit does, in words that fit after "cannot".
type Purpose string

const (
	Adopt    Purpose = "adopt the shared keys of members that are gone"
	Reassert Purpose = "sign a write again that an adopted copy hides"
	Withdraw Purpose = "withdraw values that were overwritten or revoked"
	Expire   Purpose = "expire keys"
	Extend   Purpose = "extend keys that were written with a slow clock"
	Collect  Purpose = "drop old tombstones"
	Announce Purpose = "announce which copies this node keeps"
	GiveUp   Purpose = "give up the keys that peers have forgotten"
	Retract  Purpose = "withdraw keys that were deleted while this node was away"
	Keep     Purpose = "keep values that may have been written after a revert"
	Exclude  Purpose = "undo what peers wrote after they had lost access"
)

// Commits yields the commits that are due after a Tick. Each builds on the previous one, so the driver must make each
// commit before it takes the next. A commit that fails is yielded again by a later call.
func (e *Engine) Commits() iter.Seq[Commit] {
	return func(yield func(Commit) bool) {
		more := e.node.Self.Writable()
		commit := func(c Commit) {
			if more && (len(c.Mutations) > 0 || c.Purpose == Collect) {
				more = yield(c)
			}
		}
		for _, t := range e.sorted {
			if more && t.joined() {
				t.keepKeys(commit)
				t.maintainOwn(commit)
			}
		}
		if more {
			e.members.maintainOwn(commit)
			e.reviewSilent(commit)
		}
	}
}

func (t *topic) commit(purpose Purpose, mutations []gossipstate.Mutation) Commit {
	if len(mutations) == 0 && purpose != Collect {
		return Commit{}
	}
	return Commit{t.name, purpose, mutations, t.forgetBefore(t.now)}
}

// ForgetBefore returns the argument of gossipstate.State.Prepare for a commit on a topic at now.
func (e *Engine) ForgetBefore(name string, now time.Time) uint64 {
	return e.topics[name].forgetBefore(now)
}

func (t *topic) forgetBefore(now time.Time) uint64 {
	if t.clock().Suspect() || t.isCutOff() {
		return 0
	}
	return uint64(max(0, t.node.Wall(now).Add(-t.cfg.TombstoneTTL).UnixMilli()))
}

// RequestSync schedules a sync for Ready.Sync: with the named peer if it is connected, and otherwise with a random holder.
func RequestSync(named wire.ID, peers policy.Peers, holds func(*policy.Peer) bool, rng *rand.Rand, now time.Time) {
	var holders []*policy.Peer
	for _, p := range peers {
		if p.Owner == named {
			p.WantSync(now)
			return
		}
		if p.TakesSyncs && holds(p) {
			holders = append(holders, p)
		}
	}
	if len(holders) > 0 {
		holders[rng.IntN(len(holders))].WantSync(now)
	}
}
