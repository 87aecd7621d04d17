// This file decides on which topics this node lacks state that it cannot hold, and what it tells its peers about that.

package holder

import (
	"github.com/p2pnode/p2pnode/gossipstate/internal/contact"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// incompleteTopics returns the topics on which this node lacks state because of its memory budget.
func (h *Holder) incompleteTopics() (names []string) {
	if h.Memory.Overwhelmed() {
		return h.names
	}
	for _, name := range h.names {
		if lacks, _ := h.Memory.Lacks(name); lacks {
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
	if proven && topic != wire.Members {
		return contact.Empty
	}
	return contact.Syncing
}
