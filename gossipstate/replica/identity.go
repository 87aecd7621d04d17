package replica

import (
	"crypto/rand"
	"fmt"
	"math"
	"time"

	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// identity is what this node signs about itself, and what it has learned about its earlier processes.
type identity struct {
	policy.Self

	copiedAt multiaddr.Multiaddr // see Identity.CopiedAt

	// These are set before the first publication.
	lastLife time.Time      // about when this node last ran, according to its store; zero if unknown
	life     liveness.Proof // the highest proof of life of this identity that peers have shown
	returned bool           // peers have forgotten this node
	withdrew int            // shared keys that it withdrew for that reason
}

// renewChain makes a new beat chain from a random seed.
func (t *loop) renewChain(now time.Time) {
	var seed [16]byte
	rand.Read(seed[:])
	t.me.RenewChain(seed, t.r.cfg.Liveness.ChainLength(t.rng), now, now)
}

// selfOn returns the fields that this node signs in a digest on topic.
func (t *loop) selfOn(topic string) gossipstate.Self { return t.me.On(topic, t.keepsLineage(topic)) }

// publishSelf signs this node's first digests of this generation. From here on it writes.
func (t *loop) publishSelf() error {
	now := time.Now()
	if err := t.raiseGeneration(t.heldGeneration()); err != nil {
		return fmt.Errorf("%w: %w", ErrIdentityConflict, err)
	}
	t.me.Publish(t.r.cfg.Liveness.BeatInterval)
	t.renewChain(now)
	t.r.firstGeneration.Store(uint64(t.me.First))
	for _, tt := range t.topics {
		if held, _, ok := tt.state.Digest(t.r.self); ok {
			tt.published = held.Version // others have it: a restart ships one digest, not everything
		}
	}
	if err := t.signSalvaged(t.members(), now); err != nil {
		return err
	}
	if _, err := t.commit(t.members(), t.members().descriptionChanges(&t.r.cfg.Description), now); err != nil {
		return err
	}
	t.heedAll(now)
	t.openBeats(now)
	if err := t.renew(now); err != nil {
		return err
	}
	t.sayReturned()
	for _, name := range t.r.topics {
		_ = t.mergeLost(t.topics[name], now) // it is logged and tried again
	}
	return nil
}

// sayReturned tells that this node has withdrawn its shared keys.
func (t *loop) sayReturned() {
	if t.me.withdrew > 0 {
		t.r.log.Warn("peers had forgotten this node: it has withdrawn its shared keys, which may have been deleted meanwhile",
			"keys", t.me.withdrew)
	}
}

// renew signs what this node holds of its own from an earlier generation as this one's, so that every topic shows one
// generation. What others have replaced meanwhile it withdraws.
func (t *loop) renew(now time.Time) error {
	for _, name := range t.r.topics {
		tt := t.topics[name]
		held, _, ok := tt.state.Digest(t.r.self)
		if ok || t.me.returned { // else a peer may still give back a copy
			if err := t.signSalvaged(tt, now); err != nil {
				return err
			}
		}
		if !ok || held.Generation == t.me.Generation {
			continue
		}
		var keys []string
		for _, rec := range tt.state.ListOwned(t.r.self, "") {
			keys = append(keys, rec.Entry.Key)
		}
		withdrawals, forgetBefore := t.withdrawals(tt, keys), t.forgetBefore(now)
		if t.me.returned && held.Generation < t.me.First { // what this process writes is new
			// Others wrote without knowing the clocks of this node: no entry of it may beat theirs, and no tombstone.
			withdrawals, forgetBefore = t.sharedOf(tt), gossipstate.ForgetAll
			t.me.withdrew += len(withdrawals)
			t.r.counters.add(CountForget, "withdrawn", uint64(len(withdrawals)))
		}
		if _, err := t.commitForgetting(tt, withdrawals, forgetBefore, now); err != nil {
			return err
		}
		t.expire(tt, now) // at once: peers have hidden these keys while this node was gone
	}
	return nil
}

// raiseGeneration makes sure that this process's generation is higher than above, and stored.
func (t *loop) raiseGeneration(above gossipstate.Generation) error {
	switch {
	case above == math.MaxUint64:
		return store.ErrGenerationExhausted
	case above < t.me.Generation:
		return nil
	case t.r.cfg.Store == nil:
		t.me.Generation = above + 1
		return nil
	}
	g, err := t.r.cfg.Store.NextGenerationAbove(above)
	if err != nil {
		return fmt.Errorf("taking a generation above %d: %w", above, err)
	}
	t.me.Generation = g
	return nil
}

// heldGeneration is the largest generation of this node's own copies, as adopted from peers: a node that lost its store
// must go above what it said before.
func (t *loop) heldGeneration() gossipstate.Generation {
	var largest gossipstate.Generation
	for _, tt := range t.topics {
		if d, _, ok := tt.state.Digest(t.r.self); ok {
			largest = max(largest, d.Generation)
		}
		largest = max(largest, tt.lost.Generation())
	}
	return largest
}

// receiveOwn handles an update that carries this node's own signature, after the node has published itself.
//
//   - A state that its own includes is an echo, unless it is a second history under the same version.
//   - One of its generation or a later one was signed by another process with this key, or by this node before it lost its store
//     and its clock went back. The node moves above it, once.
//   - A state that it lacks becomes its own on a topic where it has nothing, and is merged on any other.
func (t *loop) receiveOwn(tt *topicState, v *wire.Verified, a arrival, now time.Time) (gossipstate.Outcome, error) {
	d := &v.Update().Digest
	held, signed, ok := tt.state.Digest(t.r.self)
	forked := ok && gossipstate.Contradict(d, &held)
	if ok && d.Compare(&held) <= 0 && !forked && !tt.lacks(d.Generation, d.Version) || t.me.Conflict {
		t.r.counters.one(CountDropped, "stale")
		return gossipstate.Stale, nil
	}
	if forked {
		proof := gossipstate.NewEquivocation(signed, v.Update().Signed, held.Root, d.Root)
		t.noteEquivocation(tt, t.r.self, &proof)
	}
	if d.Generation >= t.me.Generation {
		if err := t.moveAbove(tt, d, now); err != nil {
			return gossipstate.Stale, err
		}
	}
	outcome := gossipstate.Stale
	if !ok {
		var err error
		if outcome, _, err = t.apply(tt, v, a, now); err != nil {
			return outcome, err
		}
	}
	if err := t.renew(now); err != nil || !tt.lacks(d.Generation, d.Version) || outcome == gossipstate.Staged {
		return outcome, err
	}
	return t.collectLost(tt, v, a, now)
}

// moveAbove takes a generation above d, once per process. The second time there is another process that does the same; and of
// two, the younger gives way: a generation one above this process's own first one was taken in answer to it, by a process
// that was there before.
func (t *loop) moveAbove(tt *topicState, d *gossipstate.Digest, now time.Time) error {
	t.r.counters.one(CountDropped, "own_newer")
	if !t.me.MayMoveAbove(d.Generation) || t.raiseGeneration(d.Generation) != nil {
		t.me.Conflict = true
		t.r.counters.one(CountIdentity, "stopped")
		t.r.log.Error("another process uses this identity: this node writes no more", "topic", tt.name, "generation", d.Generation)
		return ErrIdentityConflict
	}
	t.me.Moved = true
	t.r.counters.one(CountIdentity, "moved")
	t.r.log.Error("another process has signed with this identity, or this node lost its memory: this node goes above it, once",
		"topic", tt.name, "generation", d.Generation)
	t.renewChain(now) // the chain is bound to the generation
	return nil
}

// signAnew signs what this node says on members once more: for a new beat chain, or to show that it lives. It drops no old tombstone on
// the way, since that could fail with the disk.
func (t *loop) signAnew(now time.Time) error {
	_, err := t.commitForgetting(t.members(), nil, 0, now)
	return err
}
