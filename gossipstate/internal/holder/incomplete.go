// This file decides on which topics this node lacks state that it cannot hold, and what it tells its peers about that.

package holder

import (
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/internal/contact"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// incompleteTopics returns the topics on which this node lacks state because of its memory budget or its limits.
func (h *Holder) incompleteTopics() (names []string) {
	if h.Memory.Overwhelmed() {
		return h.names
	}
	for _, name := range h.names {
		if lacks, _ := h.Memory.Lacks(name); lacks || h.ExceedsLimits(name) {
			names = append(names, name)
		}
	}
	return names
}

// proven reports whether owner is more than one of the identities that anyone can create.
func (h *Holder) proven(owner wire.ID) bool { return h.cfg.Trusted || h.Established(owner) }

// reportIncomplete returns the state of an incomplete topic for a hello. Empty is the only one that no member of any release
// takes for a source. Syncing keeps away only followers: a joining node must still learn the members, and a flood of
// identities must not leave it without any source.
func (h *Holder) reportIncomplete(topic string) contact.State {
	_, proven := h.Memory.Lacks(topic)
	if (proven || h.ExceedsLimits(topic)) && topic != wire.Members {
		return contact.Empty
	}
	return contact.Syncing
}

// ExceedsLimits reports whether a member has a copy on topic that is too large for this node's limits.
func (v *View) ExceedsLimits(topic string) bool { return v.IsMember(v.topics[topic].withheldBy) }

// withholdsFrom reports whether any copy on topic exceeds the limits of peer.
func (h *Holder) withholdsFrom(peer wire.ID, topic string) bool {
	if !h.cfg.Large || !h.IsMember(peer) || h.limitsOf(peer) == h.acceptedLimits() {
		return false
	}
	state := h.topics[topic].State
	return slices.ContainsFunc(state.Items(), func(it wire.Item) bool {
		d, _, _ := state.Digest(it.Owner)
		return h.ExceedsPeer(&d, peer)
	})
}

// noteWithheld records whether the peer has left copies out of a complete sync, because they exceed this node's limits.
func (s *Sync) noteWithheld(topic string) {
	h, tt, theirs := s.h, s.h.topics[topic], s.TheirContact(topic)
	switch {
	case h.cfg.Large:
	case theirs == contact.Withholding:
		if h.proven(s.peer) || h.Contact.Results[topic].State != contact.Current {
			tt.withheldBy = s.peer
			h.Contact.NoteIncomplete(topic)
		}
	case theirs != contact.Current:
	case s.peer == tt.withheldBy:
		tt.withheldBy = wire.ID{}
	case h.links[tt.withheldBy] != nil: // the peer may run a release that does not report it
	case h.limitsOf(s.peer) != h.acceptedLimits():
		tt.withheldBy = wire.ID{}
	}
}
