// This file holds the state of one topic, and the steps of joining and leaving it.

package holder

import (
	"fmt"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/internal/recovery"
	"github.com/p2pnode/p2pnode/gossipstate/internal/tree"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Topic is one state topic.
type Topic struct {
	Name       string
	Self       gossipstate.ID
	Domain     wire.Domain
	Phase      topicPhase
	began      time.Time              // when the topic was joined
	joinedLate bool                   // after the start
	leftIn     gossipstate.Generation // of this node's own state when it left the topic; 0 if it had none

	State      *gossipstate.State
	items      *reconcile.Items    // one for each held owner: the set that syncs reconcile
	Published  gossipstate.Version // own version up to which no further rumor is due
	outbox     outbox
	Pacer      *policy.Pacer
	Tree       *tree.Tree
	claims     map[gossipstate.ID]claim // which sync is fetching each owner's copy
	Evidence   gossipstate.Evidence     // proofs that owners signed two histories
	nearlyFull warning                  // about this node's quota
	expendable []string                 // see Holder.SetExpendable
	salvaged   []wire.Entry             // entries read from this node's damaged copy, kept until they are signed again
	lost       *recovery.Inbox          // states of this node that peers have handed back
	Merged     gossipstate.Version      // own version of the latest merge of such a state; 0 if there was none
	own        ownHistory
	awaited    *awaitedSync    // nil unless the latest sync of a follower or reader waits for messages
	mismatches map[wire.ID]int // by owner: snapshots with a wrong root since its last update
	formerWork formerWork
	// unrenewed is why this node's state of an earlier generation could not be signed again. Until it is, nothing else may
	// be signed, because that would also publish the keys that the node must give up.
	unrenewed error
}

// topicPhase is a replica's relation to a topic.
type topicPhase uint8

const (
	TopicJoined  topicPhase = iota
	TopicLeaving            // it still replicates, but takes no writes and confirms nothing to peers
	TopicLeft               // it takes no updates; an empty Topic remains, because sessions and pulls in progress refer to it
)

// Key names owner's copy on this topic for package policy.
func (tt *Topic) Key(owner gossipstate.ID) policy.Key {
	return policy.Key{Topic: tt.Name, Owner: owner}
}

// refreshItem updates the item of owner, which must be held, in the reconciled set. That updates the fingerprints and sketches of
// all links.
func (tt *Topic) refreshItem(owner gossipstate.ID) {
	item, _ := tt.State.Item(owner)
	tt.items.Put(item)
}

// Read returns the record that readers see for key: from the merged view for a shared key, otherwise from owner's state.
func (tt *Topic) Read(key string, owner gossipstate.ID) gossipstate.Record {
	return tt.State.Visible(tt.Signed(key, owner))
}

// Signed is like Read, but ignores expiry.
func (tt *Topic) Signed(key string, owner gossipstate.ID) gossipstate.Record {
	if gossipstate.Shared(tt.Name, key) {
		return tt.State.Get(key)
	}
	return tt.State.GetOwned(owner, key)
}

// Topic returns a topic, which may have been left, or nil if this process has never been on it.
func (v *View) Topic(name string) *Topic { return v.topics[name] }

// Members returns the topic on which nodes describe themselves.
func (v *View) Members() *Topic { return v.all[0] }

// UserTopics returns the topics other than "members".
func (v *View) UserTopics() []*Topic {
	names := v.names[1:]
	all := make([]*Topic, 0, len(names))
	for _, name := range names {
		all = append(all, v.topics[name])
	}
	return all
}

// resetTopic replaces the state of a topic with an empty one that is not joined.
func (h *Holder) resetTopic(name string) *Topic {
	domain := wire.Domain{Network: h.cfg.Network, Topic: name, Large: true}
	cfg := gossipstate.DefaultConfig(domain)
	cfg.MaxState = h.cfg.MaxMemory
	tt := &Topic{
		Name: name, Self: h.Self, Domain: domain, Phase: TopicLeft, began: h.env.Now(),
		State: gossipstate.New(cfg), items: reconcile.NewItems(h.rng), Pacer: policy.NewPacer(h.Self, &h.Meter),
		claims: map[gossipstate.ID]claim{}, lost: recovery.NewInbox(domain, h.Self), own: newOwnHistory(),
		mismatches: map[wire.ID]int{},
	}
	tt.Tree = h.newTree(tt)
	h.all = append(slices.DeleteFunc(h.all, func(old *Topic) bool { return old.Name == name }), tt)
	h.topics[name] = tt
	h.Life.Join(name, tt.State)
	h.Memory.Join(name, tt.State, tt.items)
	return tt
}

// CreateTopic is the first step of a join. LoadNotes, Restore, LoadRecords and JoinTopic follow.
//
// If this generation has signed a state on the topic before, the node takes a new one, as at a restart: it may have erased
// that state, and must not use its versions again.
func (h *Holder) CreateTopic(name string, now time.Time) (*Topic, error) {
	if h.Me.Conflict {
		return nil, ErrIdentityConflict
	}
	if old := h.topics[name]; old != nil && old.leftIn == h.Me.Generation {
		if err := h.raiseGeneration(h.Me.Generation); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrNotStored, err)
		}
		h.renewChain(now) // the chain is bound to the generation
		if err := h.renew(now); err != nil {
			return nil, err
		}
	}
	tt := h.resetTopic(name)
	tt.joinedLate = true
	return tt, nil
}

// JoinTopic starts to replicate a topic that has been loaded. After an error, call UnloadTopic.
func (h *Holder) JoinTopic(tt *Topic, now time.Time) error {
	own, _, _ := tt.State.Digest(h.Self)
	tt.Phase, tt.Published = TopicJoined, own.Version
	if err := h.publishTopics(append(slices.Clone(h.names), tt.Name), now); err != nil {
		return err
	}
	for _, m := range h.Live.Members(now) {
		h.noteGone(m.Owner)
	}
	h.reloadAccess(now)
	h.hideExpired(now)
	if err := h.renew(now); err != nil {
		h.driver.Log(Warn, "cannot sign this node's stored state of a topic again; its next write does that",
			"topic", tt.Name, "error", err)
	}
	return nil
}

// LeaveTopic tells the members that this node no longer replicates a topic. Call UnloadTopic if it succeeds.
func (h *Holder) LeaveTopic(tt *Topic, now time.Time) error {
	tt.Phase = TopicLeft
	return h.publishTopics(slices.DeleteFunc(slices.Clone(h.names), func(name string) bool { return name == tt.Name }), now)
}

func (h *Holder) publishTopics(names []string, now time.Time) error {
	if _, err := h.Commit(h.Members(), h.WithTopicList(nil), now); err != nil {
		return err
	}
	h.names = names
	h.DecideContact(h.env.Now())
	return nil
}

// UnloadTopic drops all that is in memory of a topic, and returns the empty one that replaces it. The store does not change.
func (h *Holder) UnloadTopic(tt *Topic) *Topic {
	tt.Phase = TopicLeft
	own, _, _ := tt.State.Digest(h.Self)
	empty := h.resetTopic(tt.Name)
	empty.leftIn = own.Generation
	for _, l := range h.links {
		delete(l.sketches, tt)
	}
	for _, member := range h.Members().State.Items() {
		h.pulls.Drop(tt.Key(member.Owner))
	}
	h.Disk.Unload(tt.Name)
	h.Memory.Leave(tt.Name)
	delete(h.recovery.blocked, tt.Name)
	return empty
}
