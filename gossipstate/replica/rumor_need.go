// This file tells the network on which busy topics this node or one of its peers needs rumors, because pushes do not reach it.

package replica

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
)

// keyRumors, on members, lists the topics on which a node or one of its peers depends on rumors, separated by spaces.
const keyRumors = "pacing/rumors"

// checkNeedEvery bounds how long a new subscriber goes unnoticed. It must be well below policy.BacklogFor.
const checkNeedEvery = 200 * time.Millisecond

// rumorNeed is the loop's state for keyRumors.
type rumorNeed struct {
	members   map[gossipstate.ID]bool // those that have a keyRumors
	checking  bool                    // checkRumorNeed is running
	nextCheck time.Time
}

// noteRumorNeed reads member's keyRumors after its copy on members has changed.
func (t *loop) noteRumorNeed(member gossipstate.ID) {
	n, topics := &t.need, needsRumors(t.Holder, member)
	if len(topics) == 0 {
		delete(n.members, member)
		return
	}
	n.members[member] = true
	for _, name := range topics {
		if tt := t.topics[name]; tt != nil && !tt.Pacer.Next().IsZero() {
			tt.wakePublisher()
		}
	}
}

// needsRumors returns the words of member's keyRumors.
func needsRumors(h *holder.Holder, member gossipstate.ID) []string {
	return strings.Fields(string(h.Described(member, keyRumors)))
}

// on reports whether this node or another running member needs the rumors of topic.
func (n *rumorNeed) on(h *holder.Holder, topic string) bool {
	for member := range n.members {
		if !holder.IsGone(h.Live.Status(member)) && slices.Contains(needsRumors(h, member), topic) {
			return true
		}
	}
	return false
}

// dueRumorNeed checks whether this node needs the rumors of the topics on which owners may withhold them, and still
// needs those that it lists. A node of a quiet network therefore never writes keyRumors.
func (t *loop) dueRumorNeed(now time.Time) {
	if t.need.checking || now.Before(t.need.nextCheck) || !t.Me.Beating() {
		return
	}
	var topics []string
	for _, name := range t.r.topicNames() {
		tt := t.topics[name]
		withheld := tt.Pacer.OverBudget(now) || t.r.pushes() && (tt.tree.Active(now) || tt.Pacer.Busy(now))
		if withheld || slices.Contains(needsRumors(t.Holder, t.r.self), name) {
			topics = append(topics, name)
		}
	}
	if len(topics) > 0 || t.need.members[t.r.self] {
		t.need.checking, t.need.nextCheck = true, now.Add(checkNeedEvery)
		t.tasks.spawn(func(ctx context.Context) { t.r.checkRumorNeed(ctx, topics) })
	}
}

// checkRumorNeed brings keyRumors up to date. It runs outside the loop, because it waits for pubsub.
func (r *Replica) checkRumorNeed(ctx context.Context, topics []string) {
	subscribed := map[string][]peer.ID{}
	for _, topic := range topics {
		subscribed[topic] = r.topicPeers(topic)
	}
	r.do(ctx, func(t *loop) {
		t.need.checking = false
		needed := slices.DeleteFunc(topics, func(topic string) bool { return t.pushesSuffice(subscribed[topic]) })
		value := strings.Join(needed, " ")
		if !t.Me.Beating() || t.Disk.Fault() != nil || value == string(t.Described(r.self, keyRumors)) {
			return
		}
		change := gossipstate.Mutation{Key: keyRumors, Value: []byte(value), Delete: value == ""}
		if _, err := t.Commit(t.Members(), []gossipstate.Mutation{change}, time.Now()); err != nil {
			r.log.Warn("cannot announce that this node needs rumors", "error", err)
		}
	})
}

// pushesSuffice reports whether pushes reach this node and its gossipsub peers on a topic. They do not reach subscribers, followers,
// older nodes and peers behind a relay, and may not reach a node for which no peer has space as a neighbour.
func (t *loop) pushesSuffice(subscribed []peer.ID) bool {
	for _, p := range subscribed {
		if l := t.links[p]; l == nil || !t.exchangesPushes(l) {
			return false
		}
	}
	return len(subscribed) == 0 || t.Peers.Neighbours(nil) > 0
}
