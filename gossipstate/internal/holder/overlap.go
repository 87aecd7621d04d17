// This file keeps overlapping syncs with one peer correct. The peer sends each copy in only one of them: see
// policy.Peer.ShouldSend. A sync may therefore end without a copy that is still on its way in the other one, and must not
// count as complete then.

package holder

import (
	"cmp"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// noteOffered records which items of the initiator's list the responder requests.
func (s *Sync) noteOffered(list *wire.SyncItems, wants []wire.Want) {
	if s.link.Offered == nil {
		s.link.Offered = map[string][]wire.Item{}
	}
	var requested []wire.Item
	for _, w := range wants {
		requested = append(requested, offeredItem(list.Items, w.Owner))
	}
	s.link.Offered[list.Topic] = requested
}

// offeredItem returns the item of owner in a sorted list that has one.
func offeredItem(items []wire.Item, owner wire.ID) wire.Item {
	i, _ := slices.BinarySearchFunc(items, owner, func(it wire.Item, owner wire.ID) int { return it.Owner.Compare(owner) })
	return items[i]
}

// noteUnwanted records that the copy under d has arrived, but that this node refuses it or has a newer one. No sync waits for it then.
// One that did would be repeated at once, for as long as the refusal lasts.
func (s *Sync) noteUnwanted(topic string, d *wire.Digest) {
	if s.link == nil || len(s.link.Offered[topic]) == 0 {
		return
	}
	s.link.Offered[topic] = slices.DeleteFunc(s.link.Offered[topic], func(offered wire.Item) bool {
		return offered.Owner == d.Owner && !isBefore(d.Item(), offered)
	})
}

func isBefore(a, b wire.Item) bool {
	return cmp.Or(cmp.Compare(a.Generation, b.Generation), cmp.Compare(a.Version, b.Version)) < 0
}

// lacksOffered reports whether this node has requested a copy in an overlapping sync of the peer, and does not hold it yet.
func (s *Sync) lacksOffered(topic string) bool {
	if s.link == nil { // a reader has no link to the member whose feed it reads
		return false
	}
	return slices.ContainsFunc(s.link.Offered[topic], func(offered wire.Item) bool {
		held, _ := s.h.topics[topic].State.Item(offered.Owner)
		return isBefore(held, offered)
	})
}

// ForgetSent lets overlapping syncs send every copy again. The driver must call it when a session has failed after sending
// updates, and before it tells the peer that a transfer is truncated, because some of the copies have not arrived.
func (s *Sync) ForgetSent() {
	if s.link != nil {
		s.link.Sent = nil
	}
}
