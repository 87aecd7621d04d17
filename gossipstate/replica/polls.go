// This file runs the polls that replace rumors under load, and tells the network when this node still needs rumors.

package replica

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// keyRumors, on members, lists the topics on which a node or one of its peers depends on rumors, separated by spaces.
const keyRumors = "pacing/rumors"

// pollState is the loop's state for polls.
type pollState struct {
	policy.Polls
	needRumors map[gossipstate.ID]bool // the members that have a keyRumors
	checking   bool                    // checkRumorNeed is running
	nextCheck  time.Time
}

// observe passes a change of an owner to the topic's pacer. Members is never paced, because failure detection depends on its speed.
func (tt *topicState) observe(old, d *gossipstate.Digest, pushed bool, now time.Time) {
	if tt.name != wire.Members {
		tt.pacer.Observe(old, d, pushed, now)
	}
}

// polledTopics returns the topics that this node polls for now. A follower has no neighbours to poll.
func (t *loop) polledTopics(now time.Time) (polled []*topicState) {
	for _, name := range t.r.topicNames() {
		if tt := t.topics[name]; t.me.Beating() && tt.pacer.Polling(now) {
			polled = append(polled, tt)
		}
	}
	return polled
}

// pollProtocol returns the protocol ID of polls. Their stream is a sync stream; the separate ID shows which peers poll, and so do not
// depend on rumors.
func (r *Replica) pollProtocol() protocol.ID {
	return protocol.ID("/p2pnode/" + r.cfg.Network + "/poll/1.0.0")
}

// serves reports whether l can be polled for tt. Polls would soon use up the byte limit of a relayed connection.
func (l *link) serves(tt *topicState) bool {
	return l.takesPolls && l.beats != nil && slices.Contains(l.beats.TheirTopics, tt.name) && !l.beats.stream.Conn().Stat().Limited
}

// duePolls starts the next poll, if one is due.
func (t *loop) duePolls(now time.Time) {
	polled := t.polledTopics(now)
	t.dueRumorNeed(polled, now)
	if len(polled) == 0 {
		return
	}
	l := t.links.of(t.polls.Due(t.view(now), func(p *policy.Peer) bool {
		l := t.links.of(p)
		return l != nil && slices.ContainsFunc(polled, l.serves)
	}))
	if l == nil {
		return
	}
	var requests []wire.SyncWants
	for _, tt := range polled {
		request := wire.SyncWants{Topic: tt.name}
		for _, owner := range tt.pacer.Active() {
			if _, held := tt.state.Item(owner); held && !t.memory.rejected.has(tt.name, owner) && !t.flagged(owner) {
				request.Wants = append(request.Wants, tt.wantOf(owner, l.peer))
			}
		}
		if l.serves(tt) && len(request.Wants) > 0 {
			requests = append(requests, request)
		}
	}
	if len(requests) == 0 {
		t.polls.Done(l.Peer, false, 0, now)
		return
	}
	t.startPoll(l, requests)
}

// pollDone records the end of a poll of l, whose answers took the time intake to verify and apply, and starts the next if it is due.
func (t *loop) pollDone(l *link, ok bool, intake time.Duration) {
	if ok {
		t.r.counters.one(CountPull, "polled")
	} else {
		t.r.counters.one(CountPull, "poll_failed")
	}
	now := time.Now()
	if pause := t.polls.Done(l.Peer, ok, intake, now); pause > 0 {
		resume := now.Add(pause)
		t.r.writesResume.Store(&resume)
	}
	t.duePolls(now)
}

// awaitIntake delays a write while this node cannot keep up with the changes of others; see policy.Polls.Done.
func (r *Replica) awaitIntake(ctx context.Context) error {
	resume := r.writesResume.Load()
	if resume == nil || !time.Now().Before(*resume) {
		return nil
	}
	r.counters.one(CountWrites, "delayed")
	resumed := make(chan struct{})
	defer time.AfterFunc(min(time.Until(*resume), policy.MaxWritePause), func() { close(resumed) }).Stop()
	return r.await(ctx, resumed)
}

// noteRumorNeed reads member's keyRumors after its copy on members has changed.
func (ps *pollState) noteRumorNeed(v ownerView, member gossipstate.ID) {
	if len(v.described(member, keyRumors)) > 0 {
		ps.needRumors[member] = true
	} else {
		delete(ps.needRumors, member)
	}
}

// needsRumors reports whether member lists tt in its keyRumors.
func (v ownerView) needsRumors(member gossipstate.ID, tt *topicState) bool {
	for topic := range strings.FieldsSeq(string(v.described(member, keyRumors))) {
		if topic == tt.name {
			return true
		}
	}
	return false
}

// rumorsNeeded reports whether this node or another running member needs the rumors of tt.
func (ps *pollState) rumorsNeeded(v ownerView, tt *topicState) bool {
	for member := range ps.needRumors {
		if !isGone(v.live.Status(member)) && v.needsRumors(member, tt) {
			return true
		}
	}
	return false
}

// dueRumorNeed checks once a second whether this node needs the rumors of the polled topics, and still needs those that it lists. A
// node of a quiet network therefore never writes keyRumors.
func (t *loop) dueRumorNeed(polled []*topicState, now time.Time) {
	if t.polls.checking || now.Before(t.polls.nextCheck) || len(polled) == 0 && !t.polls.needRumors[t.r.self] {
		return
	}
	var topics []string
	for _, name := range t.r.topicNames() {
		if tt := t.topics[name]; slices.Contains(polled, tt) || t.owners().needsRumors(t.r.self, tt) {
			topics = append(topics, name)
		}
	}
	t.polls.checking, t.polls.nextCheck = true, now.Add(policy.MaintainEvery)
	t.tasks.spawn(func(ctx context.Context) { t.r.checkRumorNeed(ctx, topics) })
}

// checkRumorNeed brings keyRumors up to date. It runs outside the loop, because it waits for pubsub.
func (r *Replica) checkRumorNeed(ctx context.Context, topics []string) {
	subscribed := map[string][]peer.ID{}
	for _, topic := range topics {
		subscribed[topic] = r.topicPeers(topic)
	}
	r.do(ctx, func(t *loop) {
		t.polls.checking = false
		needed := slices.DeleteFunc(topics, func(topic string) bool { return t.pollsSuffice(t.topics[topic], subscribed[topic]) })
		value := strings.Join(needed, " ")
		if !t.me.Beating() || t.disk.fault != nil || value == string(t.members().describedAs(r.self, keyRumors)) {
			return
		}
		change := gossipstate.Mutation{Key: keyRumors, Value: []byte(value), Delete: value == ""}
		if _, err := t.commit(t.members(), []gossipstate.Mutation{change}, time.Now()); err != nil {
			r.log.Warn("cannot announce that this node needs rumors", "error", err)
		}
	})
}

// pollsSuffice reports whether polls alone bring the changes of tt to this node and to its gossipsub peers on that topic. They do not
// reach subscribers, followers and older nodes, and may not connect the nodes of a topic that only some nodes replicate.
func (t *loop) pollsSuffice(tt *topicState, subscribed []peer.ID) bool {
	for _, p := range subscribed {
		if l := t.links[p]; l == nil || !l.takesPolls {
			return false
		}
	}
	served := false
	for _, l := range t.links {
		if l.beats != nil && l.beats.Greeted && !(l.takesPolls && slices.Contains(l.beats.TheirTopics, tt.name)) {
			return false
		}
		served = served || l.serves(tt)
	}
	return served || t.r.cfg.PullOnly
}
