// This file decides whether this node's changes may leave at policy.SteadyRate. Only their owner can merge them, so it must know that
// every receiver can take that rate. A member advertises it unless that rate fills one of its links.

package holder

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/limits"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// fullLinkFor is the first policy.Crowding of a single link. Each attempt delays its peer by a second or two, and each change of the
// advertisement is sent to all members. Guess.
const fullLinkFor = time.Minute

// steadyOffer holds the reasons for this node not to advertise limits.Steady.
type steadyOffer struct {
	crowding    policy.Crowding
	subscribers bool // one of them needs batches
	withdrawn   bool
}

// NoteSlowSubscribers records whether a subscriber of this node can keep up only if steady writers batch their changes.
func (h *Holder) NoteSlowSubscribers(needBatches bool, now time.Time) {
	if h.steadyOffer.subscribers != needBatches {
		h.steadyOffer.subscribers = needBatches
		h.offerSteadyRate(now)
	}
}

// offerSteadyRate withdraws limits.Steady while a peer of this node cannot take that rate, and advertises it again afterwards.
func (h *Holder) offerSteadyRate(now time.Time) {
	o := &h.steadyOffer
	if slices.ContainsFunc(h.UserTopics(), func(tt *Topic) bool { return h.steadyRateFillsLink(tt, now) }) {
		o.crowding.Note(fullLinkFor, now)
	}
	o.withdrawn = o.subscribers || o.crowding.Lasts(now)
	if h.Me.Writable() && h.advertisesSteadyRate(h.Self) == o.withdrawn {
		_ = h.Announce(limits.Key, string(h.ownLimits()), now) // the next call tries again
	}
}

func (h *Holder) steadyRateFillsLink(tt *Topic, now time.Time) bool {
	switch {
	case tt.Tree.LongestQueueing(now) <= policy.RoomyDelay, !h.acceptsSteadyRate(tt):
		return false
	case h.Meter.ShortOfCPU(now): // that explains late acknowledgements, and the parent of this node sees it too
		return false
	case tt.Pacer.HasSteadyWriter(now):
		return true
	}
	var pacers []*policy.Pacer
	for _, topic := range h.UserTopics() {
		pacers = append(pacers, topic.Pacer)
	}
	return h.sharing.IsExceeded(pacers, now)
}

func (v *View) advertisesSteadyRate(member wire.ID) bool {
	return limits.HasFeature(v.Described(member, limits.Key), limits.Steady)
}

// ownLimits returns this node's value of limits.Key.
func (v *View) ownLimits() []byte {
	return limits.Encode(v.cfg.KeepsKeys, !v.steadyOffer.withdrawn, v.cfg.Open, v.cfg.MaxMemory)
}

// steadyHolders caches what the running holders of a topic advertise.
type steadyHolders struct {
	// The state of the members topic for which the rest holds. A member without keys causes no event, so both are needed.
	seq     uint64
	members int

	steady    bool // all have limits.Steady
	withdrawn bool // one with limits.Current lacks it, and so has a slow link
	current   bool // all have limits.Current, and so know policy.Admission.AnySize
}

func (h *Holder) acceptsSteadyRate(tt *Topic) bool { return h.steadyHolders(tt).steady }

func (h *Holder) steadyHolders(tt *Topic) steadyHolders {
	s, members := &tt.outbox.steady, h.Members().items.Len()
	if s.seq == h.membership && s.members == members {
		return *s
	}
	*s = steadyHolders{seq: h.membership, members: members, steady: true, current: true}
	for _, item := range h.Members().State.Items() {
		if h.GoneFrom(item.Owner, tt.Name) {
			continue
		}
		advertised := h.Described(item.Owner, limits.Key)
		steady, current := limits.HasFeature(advertised, limits.Steady), limits.HasFeature(advertised, limits.Current)
		s.steady, s.current = s.steady && steady, s.current && current
		s.withdrawn = s.withdrawn || current && !steady
	}
	return *s
}

// awaitsCommits reports whether this node's unpublished changes on tt must wait to share a message with later ones.
func (h *Holder) awaitsCommits(tt *Topic, now time.Time) bool {
	if !h.pushes(tt) || len(tt.outbox.full) > 0 {
		return false
	}
	return h.steadyHolders(tt).withdrawn && h.sharing.Delays(&tt.outbox.batch, now)
}

// windowAfter returns the batching window after this node's message with the update u. small is that after a small one.
func (h *Holder) windowAfter(tt *Topic, u *wire.Update, small time.Duration) time.Duration {
	switch {
	case small >= policy.PublishEvery: // some link or receiver has no room
		return small
	case !h.Admission.AnySize, !h.steadyHolders(tt).current:
		return max(small, time.Duration(policy.Cost(tt.Name, u, false))*policy.SteadyEvery)
	case len(tt.outbox.full) > 0: // waiting would add nothing to a full message
		return policy.SteadyEvery
	}
	return max(small, time.Duration(policy.Cost(tt.Name, u, true))*policy.SteadyEvery)
}

// window returns the batching window of this node's small messages on tt.
func (h *Holder) window(tt *Topic, now time.Time) time.Duration {
	if !h.pushes(tt) || h.Survey.IsLeaf(now) {
		return policy.PublishEvery
	}
	switch holders := h.steadyHolders(tt); {
	case holders.steady:
		return tt.Pacer.Window(tt.Tree.Queueing(now), tt.Tree.Lateness(now), now)
	case holders.withdrawn && holders.current:
		return max(tt.outbox.batch.FillTime(), tt.Pacer.LeastWindow(now))
	}
	return policy.PublishEvery
}
