// This file keeps a sync from carrying the changes that are already on their way as messages.
//
// A sync overtakes the messages that wait for a full link. It would carry their changes a second time, and so lengthen the queue that
// has made it find a difference. A node that is current loses nothing if it waits for the messages: it pulls after a gap, and a sync
// repairs the loss of the last message once that is old.
//
// Invariant: a follower or reader counts such a sync for contact.Result.AsOf only when those changes have arrived. A member therefore
// answers a follower with an announcement, which names the version to wait for.

package holder

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/contact"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// hasSentAsMessages reports whether this node sends no changes for the peer's want, because it has just sent all of them.
func (s *Sync) hasSentAsMessages(tt *Topic, want wire.Want) bool {
	h := s.h
	switch {
	case tt.Name == wire.Members:
		return false
	case s.link == nil || s.link.SyncedAt(tt).IsZero(): // the first sync on a connection must be complete
		return false
	case want.Owner == s.peer: // it has lost or erased its own state, which no message brings back
		return false
	case h.env.Limited(s.peer): // pushes use only a part of the relay's bytes, and the rest is dropped
		return false
	case tt.Phase != TopicJoined, h.Me.Status == wire.Leaving: // this node relies on the sync before it goes
		return false
	}
	held, _ := tt.State.Item(want.Owner)
	if want.Owner == h.Self {
		held.Version = tt.Published // the rest follows with the next message
	}
	// A member without a push link may have joined the topic only after those messages.
	follows := !h.IsMember(s.peer) && h.env.GetsRumors(s.peer, tt.Name)
	return tt.Tree.HasJustSent(held, want, s.peer, follows, h.env.Now())
}

// awaitsMessages reports whether a reader leaves the copy of owner to its messages. The member cannot decide that, because a reader
// sends the same request after a gap.
func (s *Sync) awaitsMessages(tt *Topic, owner wire.ID) bool {
	switch {
	case tt.Name == wire.Members, s.h.Contact.Results[tt.Name].State != contact.Current:
		return false
	case tt.awaited != nil: // the messages of the previous sync have still not arrived
		return false
	}
	held, _ := tt.State.Item(owner)
	return tt.Tree.IsArriving(held, s.peer, s.h.env.Now())
}

// awaitedSync is a sync that will be complete when some messages have arrived.
type awaitedSync struct {
	items []wire.Item
	began time.Time
}

// announcesMessages reports whether u only tells a follower that the changes up to its version are on their way.
func (s *Sync) announcesMessages(u *wire.SyncUpdate) bool {
	if !s.h.cfg.Follower || u.Topic == wire.Members || u.Update.Previous != u.Update.Digest.Version {
		return false
	}
	held, _ := s.h.topics[u.Topic].State.Item(u.Update.Digest.Owner)
	return isBefore(held, u.Update.Digest.Item())
}

// noteOnItsWay records that the peer holds item, and that s does not fetch it.
func (s *Sync) noteOnItsWay(topic string, item wire.Item) {
	if s.onTheirWay == nil {
		s.onTheirWay = map[string][]wire.Item{}
	}
	if items := s.onTheirWay[topic]; len(items) < wire.MaxOwners && !slices.Contains(items, item) {
		s.onTheirWay[topic] = append(items, item)
	}
}

// deferProof reports whether s has left changes of topic to messages. It then counts for AsOf once those have arrived.
func (s *Sync) deferProof(topic string) bool {
	tt, items := s.h.topics[topic], s.onTheirWay[topic]
	if tt.awaited = nil; len(items) > 0 && s.TheirContact(topic) == contact.Current {
		tt.awaited = &awaitedSync{items, s.began}
	}
	return len(items) > 0
}

// completeAwaited counts the syncs whose messages have all arrived.
func (h *Holder) completeAwaited() {
	for _, tt := range h.all {
		isMissing := func(item wire.Item) bool {
			held, _ := tt.State.Item(item.Owner)
			return isBefore(held, item)
		}
		if tt.awaited == nil || slices.ContainsFunc(tt.awaited.items, isMissing) {
			continue
		}
		h.Contact.Advance(tt.Name, tt.awaited.began)
		h.reader.Advance(tt.Name, tt.awaited.began)
		tt.awaited = nil
	}
}
