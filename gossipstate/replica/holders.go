// This file holds the published topic lists, and answers which members hold a topic.

package replica

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// keyTopics, on members, lists the topics that a node holds, including members: sorted, and separated by spaces.
	keyTopics = "node.topics"
	// maxTopicList is the longest value of keyTopics, in bytes: a name has up to 32.
	maxTopicList = wire.MaxTopics * 33
)

// holding is what this node knows about whether a member holds a topic.
type holding uint8

const (
	mayHold holding = iota // the member publishes no list, and nothing else has shown the answer
	holds
	lacks
)

// topicList returns the value of member's keyTopics, or nil if it has none. A list that is older than the member's agent does not
// count: the member was rolled back to a release that does not maintain it.
func (v ownerView) topicList(member gossipstate.ID) []byte {
	list, agent := v.members().GetOwned(member, keyTopics), v.members().GetOwned(member, keyAgent)
	if !list.Live() || len(list.Entry.Value) == 0 || len(list.Entry.Value) > maxTopicList ||
		agent.Live() && agent.Entry.Version > list.Entry.Version {
		return nil
	}
	return list.Entry.Value
}

// withTopicList appends the mutation that publishes this node's topics to other changes of its state on members, unless the published
// list is current and stays valid.
func (v ownerView) withTopicList(changes []gossipstate.Mutation) []gossipstate.Mutation {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(v.topics)), func(name string) bool { return v.topics[name].phase == topicLeft })
	list := []byte(strings.Join(names, " "))
	if bytes.Equal(list, v.topicList(v.self)) && !slices.ContainsFunc(changes, func(m gossipstate.Mutation) bool { return m.Key == keyAgent }) {
		return changes
	}
	return append(changes, gossipstate.Mutation{Key: keyTopics, Value: list})
}

// topicsOf returns the valid names in member's list except members, or nil if it publishes no list.
func (v ownerView) topicsOf(member gossipstate.ID) []string {
	list := v.topicList(member)
	if list == nil {
		return nil
	}
	return slices.DeleteFunc(strings.Split(string(list), " "), func(name string) bool {
		return name == wire.Members || wire.CheckName("topic", name) != nil
	})
}

// listedTopics returns the topics in the lists of all members, except members.
func (v ownerView) listedTopics() map[string]bool {
	listed := map[string]bool{}
	for _, member := range v.members().Items() {
		for _, name := range v.topicsOf(member.Owner) {
			listed[name] = true
		}
	}
	return listed
}

// holding reports whether member holds topic, whatever its status.
func (v ownerView) holding(member gossipstate.ID, topic string) holding {
	tt := v.topics[topic]
	switch {
	case topic == wire.Members || member == v.self && tt != nil && tt.phase != topicLeft:
		return holds
	case member == v.self:
		return lacks
	}
	if list := v.topicList(member); list != nil {
		for name := range bytes.SplitSeq(list, []byte(" ")) {
			if string(name) == topic {
				return holds
			}
		}
		return lacks
	}
	if record := v.hellos[member]; record != nil && record.topics[topic] != mayHold {
		return record.topics[topic]
	}
	current, _ := v.members().Item(member)
	if tt != nil {
		// A node signs its state on each of its topics again at every start.
		if item, held := tt.state.Item(member); held && item.Generation >= current.Generation {
			return holds
		}
	}
	return mayHold
}

// omits reports whether member publishes a list without topic.
func (v ownerView) omits(member gossipstate.ID, topic string) bool {
	return v.topicList(member) != nil && v.holding(member, topic) == lacks
}

// liveHolders returns the other members that are alive and hold topic or may hold it, sorted.
func (v ownerView) liveHolders(topic string, now time.Time) (holders []gossipstate.ID) {
	for _, m := range v.live.Members(now) {
		if m.Owner != v.self && m.Status == liveness.Alive && v.holding(m.Owner, topic) != lacks {
			holders = append(holders, m.Owner)
		}
	}
	return holders
}

// confirmers returns the live holders that can be relied on to keep a topic's state: those that are not read-only.
func (v ownerView) confirmers(topic string, now time.Time) []gossipstate.ID {
	return slices.DeleteFunc(v.liveHolders(topic, now), v.access.ReadOnly)
}

// MayHold reports whether m holds topic, or publishes no list that rules it out.
func (m *Member) MayHold(topic string) bool {
	return m.Topics == nil || topic == wire.Members || slices.Contains(m.Topics, topic)
}

// Holder is a member that replicates a topic.
type Holder struct {
	ID     peer.ID
	Name   string
	Self   bool
	Status string // as Member.Status
	// Assumed is set if the member may not hold the topic after all. It runs a release that does not publish its topics, and has neither
	// written to the topic nor synced with this node.
	Assumed bool
}

// Holders returns the members of any status that hold topic, in the order of Members. This node need not be one of them. Errors:
// ErrStopped and that of ctx.
func (r *Replica) Holders(ctx context.Context, topic string) (holders []Holder, err error) {
	err = r.read(ctx, func(t *loop) {
		v := t.owners()
		for _, m := range t.live.Members(time.Now()) {
			if h := v.holding(m.Owner, topic); h != lacks {
				holders = append(holders, Holder{
					ID: PeerOf(m.Owner), Name: t.members().nameOf(m.Owner), Self: m.Owner == r.self, Status: m.Status.String(), Assumed: h == mayHold,
				})
			}
		}
	})
	return holders, err
}
