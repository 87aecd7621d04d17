// This file remembers the topics that sync hellos have shown for members that publish no list.

package replica

import (
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// helloTopics holds what is known about each such member, for this node's topics only. It is valid until the member restarts.
type helloTopics map[gossipstate.ID]*helloRecord

type helloRecord struct {
	generation gossipstate.Generation // of the member when it was last connected
	topics     map[string]holding
}

// note records which of the topics asked the peer has named in its hello. It reports whether that is news.
func (h helloTopics) note(v ownerView, peer gossipstate.ID, asked []string, named []wire.SyncSummary) (changed bool) {
	if len(asked) == 0 || v.topicList(peer) != nil {
		return false
	}
	if h[peer] == nil {
		h[peer] = &helloRecord{topics: map[string]holding{}}
	}
	item, _ := v.members().Item(peer)
	h[peer].generation = item.Generation
	for _, topic := range asked {
		held := lacks
		if slices.ContainsFunc(named, func(sum wire.SyncSummary) bool { return sum.Topic == topic }) {
			held = holds
		}
		changed = changed || h[peer].topics[topic] != held
		h[peer].topics[topic] = held
	}
	return changed
}

// expire drops the records that are outdated or no longer needed, and reports whether there were any.
func (h helloTopics) expire(v ownerView) bool {
	before := len(h)
	for id, record := range h {
		item, member := v.members().Item(id)
		connected := v.links[PeerOf(id)] != nil
		if v.topicList(id) != nil || !connected && (!member || item.Generation != record.generation) {
			delete(h, id)
		}
		record.generation = item.Generation // a node syncs before it publishes its new generation
	}
	return len(h) < before
}

// noteHello learns from the peer's hello which of the topics asked it holds.
func (s *session) noteHello(t *loop, asked []string) {
	if t.partners.hellos.note(t.owners(), s.owner(), asked, s.theirs) {
		t.partners.stale = true
	}
}
