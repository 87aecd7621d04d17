// This file chooses this node's generation, and signs its first digests.
//
// Peers replace an owner's state only with one of a higher generation or version. Each process must therefore sign with a
// generation above that of every earlier process with the same key. The store normally guarantees that. If the store has been
// lost or copied, the node learns of the higher generation from a peer, and raises its own.

package holder

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// identity is what this node signs about itself, and what it has learned about its earlier processes.
type identity struct {
	policy.Self
	Signed policy.Self // as of the newest digest on members; Self is ahead of it while a new beat chain is being stored

	// These are set before the first publication.
	lastLife time.Time      // about when this node last ran, according to its store; zero if unknown
	Life     liveness.Proof // the highest proof of life of this identity that peers have shown
	Withdrew int            // shared keys that it withdrew because peers had forgotten it
}

// renewChain makes a new beat chain.
func (h *Holder) renewChain(now time.Time) {
	seed, length := h.env.NewChain()
	h.Me.RenewChain(seed, length, now, h.env.Wall(now))
}

// selfOn returns the fields that this node signs in a digest on topic.
func (h *Holder) selfOn(topic string) gossipstate.Self {
	self := h.Me.On(topic, h.keepsLineage(topic))
	if topic == wire.Members {
		self.BeatT0 = uint64(h.env.Wall(h.Me.T0).UnixMilli())
	}
	self.Quota = h.Quota(h.topics[topic])
	return self
}

// PublishSelf signs this node's first digest of this generation, with the fields of its description. After that the node can
// write. Call PublishTopics next.
func (h *Holder) PublishSelf(description []gossipstate.Mutation, now time.Time) error {
	if err := h.startAbove(heldGeneration(h.topics)); err != nil {
		return fmt.Errorf("%w: %w", ErrIdentityConflict, err)
	}
	h.Me.Publish(h.cfg.Liveness.BeatInterval)
	h.renewChain(now)
	for _, tt := range h.all {
		if held, _, ok := tt.State.Digest(h.Self); ok {
			tt.Published = held.Version // peers have this version, so a restart sends only a digest
		}
	}
	if err := h.SignSalvaged(h.Members(), now); err != nil {
		return err
	}
	description = h.WithTopicList(h.DescriptionChanges(description))
	_, err := h.Commit(h.Members(), description, now)
	if errors.Is(err, ErrNotStored) { // a node with a full disk can still serve reads
		err = h.announce(description, now)
	}
	if err != nil {
		return err
	}
	h.Transitions(h.Engine.Start(now))
	if h.recovery.synced {
		h.Transitions(h.Live.Synced(now))
	}
	h.hideExpired(now)
	return nil
}

// PublishTopics signs the states of earlier processes again, and merges what this node had lost.
func (h *Holder) PublishTopics(now time.Time) error {
	if err := h.renew(now); err != nil {
		return err
	}
	for _, name := range h.names {
		_ = h.mergeLost(h.topics[name], now) // a failure is logged and retried
	}
	h.CopyAccessLists(now) // it may have become an authority before it could write
	h.DecideContact(h.env.Now())
	return nil
}

// renew signs the states that this node has from earlier generations again, so that all topics show the same
// generation. If a topic cannot be stored, retryDisk tries it again later.
func (h *Holder) renew(now time.Time) error {
	for _, name := range h.names {
		tt := h.topics[name]
		tt.unrenewed = nil
		if err := h.renewTopic(tt, now); errors.Is(err, ErrNotStored) {
			tt.unrenewed = err
		} else if err != nil {
			return err
		}
	}
	return nil
}

// retryDisk tests a disk that has failed, and completes renew once it works.
func (h *Holder) retryDisk(now time.Time) {
	h.Disk.Retry(now)
	if h.Disk.Fault() == nil && slices.ContainsFunc(h.all, func(tt *Topic) bool { return tt.unrenewed != nil }) {
		_ = h.renew(now) // any other error also fails the next write
	}
}

// renewTopic signs this node's state on one topic with the current generation.
func (h *Holder) renewTopic(tt *Topic, now time.Time) error {
	held, _, ok := tt.State.Digest(h.Self)
	if ok || h.Life.Returned() { // otherwise a peer may still have the undamaged copy
		if err := h.SignSalvaged(tt, now); err != nil {
			return err
		}
	}
	if !ok || held.Generation == h.Me.Generation {
		return nil
	}
	if err := h.giveUp(tt, now); err != nil {
		return err
	}
	if own, _ := tt.State.Item(h.Self); own.Generation != h.Me.Generation {
		if _, err := h.Commit(tt, nil, now); err != nil {
			return err
		}
	}
	// Peers hid this node's expired keys while it was down. Delete them now, so that they do not reappear.
	_ = h.CommitDecided(h.Life.Expiry(tt.Name, now), now)
	return nil
}

// raiseGeneration makes sure that this process's generation is higher than above, and stored.
func (h *Holder) raiseGeneration(above gossipstate.Generation) error {
	switch {
	case above == math.MaxUint64:
		return store.ErrGenerationExhausted
	case above < h.Me.Generation:
		return nil
	case h.cfg.Store == nil:
		h.Me.Generation = above + 1
		return nil
	}
	g, err := h.cfg.Store.NextGenerationAbove(above)
	if err != nil {
		return fmt.Errorf("taking a generation above %d: %w", above, err)
	}
	h.Me.Generation = g
	return nil
}

// startAbove is raiseGeneration before the first publication. It takes a random step, because a node that loses its store
// twice while its clock is behind would otherwise use one generation for two states.
func (h *Holder) startAbove(above gossipstate.Generation) error {
	const maxStep = 1 << 16
	if above >= h.Me.Generation && above < math.MaxUint64-maxStep {
		above += gossipstate.Generation(h.rng.IntN(maxStep))
	}
	return h.raiseGeneration(above)
}

// heldGeneration returns the highest generation among this node's own copies, including those from peers. A node that lost its
// store must exceed it.
func heldGeneration(topics map[string]*Topic) gossipstate.Generation {
	var largest gossipstate.Generation
	for _, tt := range topics {
		if d, _, ok := tt.State.Digest(tt.Self); ok {
			largest = max(largest, d.Generation)
		}
		largest = max(largest, tt.lost.Generation())
	}
	return largest
}

// receiveOwn handles an update that carries this node's own signature, after the node has published itself.
//
//   - Usually the update is an echo of a state that this node has, and is dropped.
//   - An update of this generation or a later one comes from another process with this key, or from before this node lost its
//     store or was reverted. The node then raises its generation, or stops writing: see moveAbove.
//   - An update with writes that this node has lost is recovered. If the node has no state on the topic, it takes the update as
//     its state. Otherwise it merges the two.
func (h *Holder) receiveOwn(tt *Topic, v *wire.Verified, a Arrival, now time.Time) (gossipstate.Outcome, error) {
	d := &v.Update().Digest
	held, signed, ok := tt.State.Digest(h.Self)
	forked := ok && gossipstate.Contradict(d, &held)
	isIncluded := ok && d.Compare(&held) <= 0 && !forked
	if isIncluded && !h.Me.Conflict && h.mayBeLost(tt, d, a.From) {
		return h.collectLost(tt, v, a, now)
	}
	if isIncluded || h.Me.Conflict {
		h.count(countDropped, "stale")
		return gossipstate.Stale, nil
	}
	if forked {
		proof := gossipstate.NewEquivocation(signed, v.Update().Signed, held.Root, d.Root)
		h.noteEquivocation(tt, h.Self, &proof)
	}
	if err := h.moveAbove(tt, d, now); err != nil {
		return gossipstate.Stale, err
	}
	outcome := gossipstate.Stale
	if !ok {
		var err error
		if outcome, _, err = h.apply(tt, v, a, now); err != nil {
			return outcome, err
		}
	}
	if err := h.renew(now); err != nil {
		return outcome, err
	}
	if outcome == gossipstate.Staged {
		return outcome, nil // more parts follow
	}
	if mayMerge := forked && held.Lineage != ""; !mayMerge && !tt.Lacks(d.Generation, d.Version) {
		return outcome, nil
	}
	return h.collectLost(tt, v, a, now)
}

// moveAbove takes a generation above that of d, unless this process has one already. Two running processes with one key would
// outbid each other for ever, so policy.Self.MoveAbove makes one of them stop writing.
func (h *Holder) moveAbove(tt *Topic, d *gossipstate.Digest, now time.Time) error {
	if d.Generation < h.Me.Generation {
		return nil
	}
	h.count(countDropped, "own_newer")
	before := h.Me.Self
	next, ok := h.Me.MoveAbove(d.Generation, h.freshGeneration(d, now), now)
	if !ok || next <= d.Generation {
		h.Me.Conflict = true
		h.count(countIdentity, "stopped")
		h.driver.Log(Error, "another process uses this identity: this node has stopped writing", "topic", tt.Name, "generation", d.Generation)
		return ErrIdentityConflict
	}
	if err := h.raiseGeneration(next - 1); err != nil {
		h.Me.Self = before
		return fmt.Errorf("%w: %w", ErrNotStored, err) // the peer sends its copy again
	}
	h.count(countIdentity, "moved")
	level, cause := Warn, "this node was reverted, or lost its store while its clock went back"
	if h.Me.Contested {
		level, cause = Error, "another process has signed with this identity"
	}
	h.driver.Log(level, cause+": taking a higher generation", "topic", tt.Name, "generation", d.Generation)
	h.renewChain(now) // the chain is bound to the generation
	return nil
}

// freshGeneration returns a generation above d's successor that no other process is likely to choose. A reverted machine may
// repeat its random numbers, so the time and d count too. The result wraps around if the generations are exhausted.
func (h *Holder) freshGeneration(d *gossipstate.Digest, now time.Time) gossipstate.Generation {
	wall := h.env.Wall(now)
	step := uint16(h.rng.Uint64() ^ uint64(wall.UnixNano()) ^ binary.BigEndian.Uint64(d.Root[:]))
	return max(d.Generation, gossipstate.Generation(max(wall.Unix(), 0))<<16) + 2 + gossipstate.Generation(step)
}

// maxClaimedLead bounds how far a peer's unsigned claim can raise the generation, so that no peer can exhaust it.
// Generations follow the wall clock, and this many are 136 years.
const maxClaimedLead = 1 << 48

// exceedDropped raises this node's generation if a peer claims to have dropped a later state of it than it has. That peer rejects
// the versions up to that one, or takes their writes for obsolete. The node has then been reverted, or has lost its store while
// its clock went back.
func (h *Holder) exceedDropped(tt *Topic, g gossipstate.Generation, v gossipstate.Version, now time.Time) {
	own, _ := tt.State.Item(h.Self)
	switch {
	case g < h.Me.Generation, g-h.Me.Generation > maxClaimedLead:
	case g == h.Me.Generation && v <= own.Version:
	case !h.Me.Published:
		_ = h.startAbove(g) // the next hello repeats the claim
	case h.Me.Conflict, h.Me.JustMoved(now): // the claim is unsigned, so a peer could repeat it for ever
	case h.raiseGeneration(h.freshGeneration(&wire.Digest{Generation: g}, now)) == nil:
		h.Me.NoteMove(now)
		h.renewChain(now)
		_ = h.renew(now) // an error also fails the next write
	}
}

// resign signs this node's state on members again, to publish a new beat chain or to refute accusations. It drops no old
// tombstones, because that would fail on a full disk.
func (h *Holder) resign(now time.Time) error {
	_, err := h.commitForgetting(h.Members(), nil, 0, now)
	return err
}

// noteLife records the highest proof of life of this identity that peers show before the first publication.
func (me *identity) noteLife(d *gossipstate.Digest, b *wire.Beat) {
	life := liveness.Proof{Generation: d.Generation, Version: d.Version}
	if b != nil && liveness.Proves(d, *b) {
		life.Index = b.Index
	}
	if life.Compare(me.Life) > 0 {
		me.Life = life
	}
}

// PublishLeaving signs the last digest of this process.
func (h *Holder) PublishLeaving(now time.Time) error {
	h.Me.Status = wire.Leaving
	_, err := h.Commit(h.Members(), h.Engine.WithdrawAccusations(), now)
	return err
}
