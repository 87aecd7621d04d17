// This file decides whether this node's changes may leave at policy.SteadyRate. Only their owner can merge them, so it must know that
// every receiver can take that rate. Members advertise it, also on behalf of the peers to which they send messages.

package holder

import (
	"cmp"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/limits"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Each change of the advertisement is sent to all members. Guesses.
const (
	// slowFollowerAfter leaves time for identify, and is covered by policy.RumorBurst at a moderate rate.
	slowFollowerAfter = 2 * time.Second
	// slowFollowerFor is how long a follower still counts after it has gone.
	slowFollowerFor = time.Minute
	// fullLinkFor is the first policy.Crowding of a single link. Each attempt delays its peer by a second or two.
	fullLinkFor = time.Minute
)

// steadyOffer holds the reasons for this node not to advertise limits.Steady.
type steadyOffer struct {
	followerSince time.Time // since when it serves a slow follower; zero while there is none
	followerAt    time.Time // when one last counted
	crowding      policy.Crowding
	withdrawn     bool
}

// NoteSlowFollowers records whether this node now sends messages to a follower or a reader that accepts only policy.RumorRate. Call it
// about once a second.
func (h *Holder) NoteSlowFollowers(present bool, now time.Time) {
	switch o := &h.steadyOffer; {
	case !present:
		o.followerSince = time.Time{}
	case o.followerSince.IsZero():
		o.followerSince = now
	case now.Sub(o.followerSince) >= slowFollowerAfter:
		o.followerAt = now
	}
}

// offerSteadyRate withdraws limits.Steady while a peer of this node cannot take that rate, and advertises it again afterwards.
func (h *Holder) offerSteadyRate(now time.Time) {
	o := &h.steadyOffer
	if slices.ContainsFunc(h.UserTopics(), func(tt *Topic) bool { return h.steadyRateFillsLink(tt, now) }) {
		o.crowding.Note(fullLinkFor, now)
	}
	o.withdrawn = o.crowding.Lasts(now) || now.Sub(o.followerAt) < slowFollowerFor
	if h.Me.Writable() && h.advertisesSteadyRate(h.Self) == o.withdrawn {
		_ = h.Announce(limits.Key, string(h.ownLimits()), now) // the next call tries again
	}
}

func (h *Holder) steadyRateFillsLink(tt *Topic, now time.Time) bool {
	switch {
	case !tt.Pacer.HasSteadyWriter(now), !h.acceptsSteadyRate(tt):
		return false
	case h.Meter.ShortOfCPU(now): // that explains late acknowledgements, and the parent of this node sees it too
		return false
	}
	return tt.Tree.LongestQueueing(now) > policy.RoomyDelay
}

func (v *View) advertisesSteadyRate(member wire.ID) bool {
	return limits.HasFeature(v.Described(member, limits.Key), limits.Steady)
}

// ownLimits returns this node's value of limits.Key.
func (v *View) ownLimits() []byte {
	accepted := cmp.Or(v.cfg.Advertises, limits.Accepted())
	return limits.Encode(accepted, v.cfg.KeepsKeys, !v.steadyOffer.withdrawn, v.cfg.Open, v.cfg.MaxMemory)
}

// steadyHolders caches whether all running holders of a topic advertise limits.Steady.
type steadyHolders struct {
	seq     uint64 // see networkLimits
	members int
	all     bool
}

func (h *Holder) acceptsSteadyRate(tt *Topic) bool {
	s, members := &tt.outbox.steady, h.Members().items.Len()
	if s.seq == h.membership && s.members == members {
		return s.all
	}
	*s = steadyHolders{seq: h.membership, members: members, all: true}
	for _, item := range h.Members().State.Items() {
		if !h.GoneFrom(item.Owner, tt.Name) && !h.advertisesSteadyRate(item.Owner) {
			s.all = false
			break
		}
	}
	return s.all
}

// window returns the batching window of this node's small messages on tt.
func (h *Holder) window(tt *Topic, now time.Time) time.Duration {
	if !h.pushes(tt) || h.Survey.IsLeaf(now) || !h.acceptsSteadyRate(tt) {
		return policy.PublishEvery
	}
	return tt.Pacer.Window(tt.Tree.Queueing(now), tt.Tree.Lateness(now), now)
}
