// This file runs the polls that replace rumors under load, and tells the network when this node is congested or still needs rumors.

package replica

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// keyRumors, on members, lists the topics on which a node or one of its peers depends on rumors, separated by spaces. It also lists
// those that the node finds congested, each followed by congestedMark.
const (
	keyRumors     = "pacing/rumors"
	congestedMark = "!"
)

// pollState is the loop's state for polls.
type pollState struct {
	policy.Polls
	needRumors  map[gossipstate.ID]bool // the members that have a keyRumors
	legacy      map[gossipstate.ID]bool // the members that run an older release
	checking    bool                    // checkRumorNeed is running
	nextCheck   time.Time
	unannounced int // checks in a row at which no member had announced a congestion of this node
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
	if slices.ContainsFunc(polled, func(tt *topicState) bool { return l.serves(tt) && tt.pacer.Syncing(now) }) {
		t.polls.SyncInstead(l.Peer, now)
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

// noteRumorNeed reads member's keyRumors after its copy on members has changed or was dropped.
func (ps *pollState) noteRumorNeed(v ownerView, member gossipstate.ID) {
	delete(ps.needRumors, member)
	delete(ps.legacy, member)
	if len(v.described(member, keyRumors)) > 0 {
		ps.needRumors[member] = true
	}
	if member != v.self && v.isMember(member) && v.topicList(member) == nil {
		ps.legacy[member] = true
	}
}

// anyRunning reports whether match is true for one of the members that are neither dead nor left.
func (v ownerView) anyRunning(members map[gossipstate.ID]bool, match func(gossipstate.ID) bool) bool {
	for member := range members {
		if !isGone(v.live.Status(member)) && match(member) {
			return true
		}
	}
	return false
}

// listsForPacing reports whether member has word in its keyRumors.
func (v ownerView) listsForPacing(member gossipstate.ID, word string) bool {
	return slices.Contains(strings.Fields(string(v.described(member, keyRumors))), word)
}

// readCongestion tells the pacer of tt who has announced congestion, and returns that. A member of an older release counts as congested,
// because it holds its rumors back whenever the load exceeds the budget.
func (ps *pollState) readCongestion(v ownerView, tt *topicState) (bySelf, byOther bool) {
	word := tt.name + congestedMark
	bySelf = ps.needRumors[v.self] && v.listsForPacing(v.self, word)
	byOther = v.anyRunning(ps.legacy, func(m gossipstate.ID) bool { return v.holding(m, tt.name) != lacks }) ||
		v.anyRunning(ps.needRumors, func(m gossipstate.ID) bool { return m != v.self && v.listsForPacing(m, word) })
	tt.pacer.SetAnnounced(bySelf, byOther)
	return bySelf, byOther
}

// congestionWords returns the announcements of congestion that this node must publish. One member's is enough, and all tend to become
// congested together, so a node starts with a low probability, and doubles it at each check.
func (ps *pollState) congestionWords(v ownerView, topics []*topicState, now time.Time) (words []string) {
	waiting := false
	for _, tt := range topics {
		switch bySelf, byOther := ps.readCongestion(v, tt); {
		case !tt.pacer.Congested(now), byOther && !bySelf:
		case bySelf || rand.N(tt.items.Len()+1) < 2<<ps.unannounced:
			words = append(words, tt.name+congestedMark)
		default:
			waiting = true
		}
	}
	if ps.unannounced++; !waiting {
		ps.unannounced = 0
	}
	return words
}

// rumorsNeeded reports whether this node or another running member needs the rumors of tt.
func (ps *pollState) rumorsNeeded(v ownerView, tt *topicState) bool {
	return v.anyRunning(ps.needRumors, func(m gossipstate.ID) bool { return v.listsForPacing(m, tt.name) })
}

// dueRumorNeed checks once a second whether this node needs the rumors of the polled topics, and still needs those that it lists. A
// node of a quiet network therefore never writes keyRumors.
func (t *loop) dueRumorNeed(polled []*topicState, now time.Time) {
	if t.polls.checking || now.Before(t.polls.nextCheck) || len(polled) == 0 && !t.polls.needRumors[t.r.self] {
		return
	}
	var topics []string
	for _, name := range t.r.topicNames() {
		if tt := t.topics[name]; slices.Contains(polled, tt) || t.owners().listsForPacing(t.r.self, name) {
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
		value := strings.Join(append(needed, t.polls.congestionWords(t.owners(), t.userTopics(), time.Now())...), " ")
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
