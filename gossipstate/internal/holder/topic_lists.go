// This file holds the published topic lists, and answers which members hold a topic.

package holder

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// KeyTopics, on members, lists the topics that a node holds, including members: sorted, and separated by spaces.
	KeyTopics = "node.topics"
	// maxTopicList is the longest value of KeyTopics, in bytes: a name has up to 32.
	maxTopicList = wire.MaxTopics * 33
)

// Holding is what this node knows about whether a member holds a topic.
type Holding uint8

const (
	MayHold Holding = iota // the member publishes no list, and nothing else has shown the answer
	Holds
	Lacks
)

// TopicList returns the value of member's KeyTopics, or nil if it has none. A list that is older than the member's agent does not
// count: the member was rolled back to a release that does not maintain it.
func (h *Holder) TopicList(member gossipstate.ID) []byte {
	item, held := h.Members().State.Item(member)
	if !held {
		return nil
	}
	cached := h.topicLists[member]
	if cached == nil || cached.root != item.Root {
		cached = &cachedList{item.Root, h.readTopicList(member)}
		h.topicLists[member] = cached
	}
	return cached.list
}

// cachedList is a result of TopicList. It is valid while the member's copy has the same root.
type cachedList struct {
	root [32]byte
	list []byte
}

func (h *Holder) readTopicList(member gossipstate.ID) []byte {
	list, agent := h.Members().State.GetOwned(member, KeyTopics), h.Members().State.GetOwned(member, KeyAgent)
	if !list.Live() || len(list.Entry.Value) == 0 || len(list.Entry.Value) > maxTopicList ||
		agent.Live() && agent.Entry.Version > list.Entry.Version {
		return nil
	}
	return list.Entry.Value
}

// WithTopicList appends the mutation that publishes this node's topics to other changes of its state on members, unless the published
// list is current and stays valid.
func (h *Holder) WithTopicList(changes []gossipstate.Mutation) []gossipstate.Mutation {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(h.topics)), func(name string) bool { return h.topics[name].Phase == TopicLeft })
	list := []byte(strings.Join(names, " "))
	if bytes.Equal(list, h.TopicList(h.Self)) && !slices.ContainsFunc(changes, func(m gossipstate.Mutation) bool { return m.Key == KeyAgent }) {
		return changes
	}
	return append(changes, gossipstate.Mutation{Key: KeyTopics, Value: list})
}

// TopicsOf returns the valid names in member's list except members, or nil if it publishes no list.
func (h *Holder) TopicsOf(member gossipstate.ID) []string {
	list := h.TopicList(member)
	if list == nil {
		return nil
	}
	return slices.DeleteFunc(strings.Split(string(list), " "), func(name string) bool {
		return name == wire.Members || wire.CheckName("topic", name) != nil
	})
}

// ListedTopics returns the topics in the lists of all members, except members.
func (h *Holder) ListedTopics() map[string]bool {
	listed := map[string]bool{}
	for _, member := range h.Members().State.Items() {
		for _, name := range h.TopicsOf(member.Owner) {
			listed[name] = true
		}
	}
	return listed
}

// Holding reports whether member holds topic, whatever its status.
func (h *Holder) Holding(member gossipstate.ID, topic string) Holding {
	if topic == wire.Members {
		return Holds
	}
	if member == h.Self {
		if tt := h.topics[topic]; tt != nil && tt.Phase != TopicLeft {
			return Holds
		}
		return Lacks
	}
	if list := h.TopicList(member); list != nil {
		for name := range bytes.SplitSeq(list, []byte(" ")) {
			if string(name) == topic {
				return Holds
			}
		}
		return Lacks
	}
	if record := h.hellos[member]; record != nil && record.topics[topic] != MayHold {
		return record.topics[topic]
	}
	current, _ := h.Members().State.Item(member)
	if tt := h.topics[topic]; tt != nil {
		// A node signs its state on each of its topics again at every start.
		if item, held := tt.State.Item(member); held && item.Generation >= current.Generation {
			return Holds
		}
	}
	return MayHold
}

// Omits reports whether member publishes a list without topic.
func (h *Holder) Omits(member gossipstate.ID, topic string) bool {
	return h.TopicList(member) != nil && h.Holding(member, topic) == Lacks
}

// LiveHolders returns the other members that are alive and hold topic or may hold it, sorted.
func (h *Holder) LiveHolders(topic string, now time.Time) (holders []gossipstate.ID) {
	for _, m := range h.Live.Members(now) {
		if m.Owner != h.Self && m.Status == liveness.Alive && h.Holding(m.Owner, topic) != Lacks {
			holders = append(holders, m.Owner)
		}
	}
	return holders
}

// Confirmers returns the live holders that can be relied on to keep a topic's state: those that are not read-only.
func (h *Holder) Confirmers(topic string, now time.Time) []gossipstate.ID {
	return slices.DeleteFunc(h.LiveHolders(topic, now), h.access.list.ReadOnly)
}

// helloTopics holds what sync hellos have shown about each member that publishes no list,
// for this node's topics only. It is valid until the member restarts.
type helloTopics map[gossipstate.ID]*helloRecord

type helloRecord struct {
	generation gossipstate.Generation // of the member when it was last connected
	topics     map[string]Holding
}

// note records which of the topics asked the peer has named in its hello. It reports whether that is news.
func (all helloTopics) note(h *Holder, peer gossipstate.ID, asked []string, named []wire.SyncSummary) (changed bool) {
	if len(asked) == 0 || h.TopicList(peer) != nil {
		return false
	}
	if all[peer] == nil {
		all[peer] = &helloRecord{topics: map[string]Holding{}}
	}
	item, _ := h.Members().State.Item(peer)
	all[peer].generation = item.Generation
	for _, topic := range asked {
		held := Lacks
		if slices.ContainsFunc(named, func(sum wire.SyncSummary) bool { return sum.Topic == topic }) {
			held = Holds
		}
		changed = changed || all[peer].topics[topic] != held
		all[peer].topics[topic] = held
	}
	return changed
}

// expire drops the records that are outdated or no longer needed, and reports whether there were any.
func (all helloTopics) expire(h *Holder) bool {
	before := len(all)
	for id, record := range all {
		item, member := h.Members().State.Item(id)
		connected := h.links[id] != nil
		if h.TopicList(id) != nil || !connected && (!member || item.Generation != record.generation) {
			delete(all, id)
		}
		record.generation = item.Generation // a node syncs before it publishes its new generation
	}
	return len(all) < before
}
