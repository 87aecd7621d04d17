// This file keeps a sync from carrying the changes that are already on their way as messages.
//
// A sync overtakes the messages that wait for a full link. It would carry their changes a second time, and so lengthen the queue that
// has made it find a difference. A node that is current loses nothing if it waits for the messages: it pulls after a gap, and a sync
// repairs the loss of the last message once that is old.

package holder

import (
	"github.com/p2pnode/p2pnode/gossipstate/internal/contact"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// hasSentAsMessages reports whether this node leaves the peer's want unanswered, because it has just sent all those changes.
func (s *Sync) hasSentAsMessages(tt *Topic, want wire.Want) bool {
	h := s.h
	switch {
	case tt.Name == wire.Members:
		return false
	case s.link == nil || s.link.SyncedAt(tt).IsZero(): // the first sync on a connection must be complete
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
	return tt.Tree.HasJustSent(held, want, s.peer, h.env.GetsRumors(s.peer, tt.Name), h.env.Now())
}

// awaitsMessages reports whether a reader leaves the copy of owner to its messages. The member cannot decide that, because a reader
// sends the same request after a gap.
func (s *Sync) awaitsMessages(tt *Topic, owner wire.ID) bool {
	if tt.Name == wire.Members || s.h.Contact.Results[tt.Name].State != contact.Current {
		return false
	}
	held, _ := tt.State.Item(owner)
	return tt.Tree.IsArriving(held, s.peer, s.h.env.Now())
}
