// This file finds the subscribers whose links cannot carry every message of a steady writer.
//
// Pubsub shows nothing of its queues, and may belong to the application. So the delay is measured beside it: QUIC has counters, and
// on other transports a new stream waits behind the messages.

package edge

import (
	"maps"
	"sync/atomic"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/quic-go/quic-go"
	"google.golang.org/protobuf/proto"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
)

// packetOverhead is the least number of bytes in a QUIC packet that are not data of a stream.
const packetOverhead = 24

// All are guesses.
const (
	sampleEvery = 50 * time.Millisecond
	// probeAfter is the number of messages between two probes of a link that is on time. A probe costs as much as a few of them.
	probeAfter   = 32
	probeTimeout = 10 * time.Second
	// recountAfter is the longest that bytes count as unsent without a break. Those that pubsub has dropped would otherwise count for ever.
	recountAfter = 10 * time.Second

	// A subscriber gets thinned messages once its link has been late by policy.RoomyDelay for thinAfter. It needs batches if the link
	// is still late after batchAfter, and then by batchDelay, while the messages cannot be thinned.
	thinAfter  = 150 * time.Millisecond
	batchAfter = 600 * time.Millisecond
	batchDelay = 100 * time.Millisecond
	// The queue of a link that is just too slow comes and goes. So it takes onTimeWeight moments on time to cancel a late one.
	onTimeWeight = 2
	// A late moment counts up to maxLateWeight times, by its delay. A backlog must stay within the queues of pubsub at both ends.
	maxLateWeight = 2
	// A wait in this node counts inNodeWeight times. Unlike one in the network, it cannot be jitter, and the counters understate it.
	inNodeWeight = 3
	// slowFor is how long either lasts. Only a new attempt shows whether the link has room, and it delays about a second of changes.
	slowFor = 5 * time.Minute

	// A source is steady while its messages are steadyLead ahead of one in each steadyGap, which batches never are.
	// sharedGap replaces steadyGap for the messages of one author on all topics.
	steadyGap  = policy.PublishEvery * 4 / 5
	sharedGap  = time.Second / policy.SharedRate * 4 / 5
	steadyLead = 3 * steadyGap
	steadyFor  = time.Second
)

// steadiness notices that some source sends more messages than it would with batches. The zero value has seen none.
type steadiness struct {
	paidAt map[source]time.Time // when the messages so far would have left, one in each steadyGap
	until  time.Time
}

func (s *steadiness) note(from source, gap time.Duration, now time.Time) {
	if s.paidAt == nil {
		s.paidAt = map[source]time.Time{}
	}
	lead := max(s.paidAt[from].Sub(now), 0)
	if lead >= steadyLead {
		s.until = now.Add(steadyFor)
	}
	s.paidAt[from] = now.Add(min(lead, steadyLead) + gap)
}

func (s *steadiness) lasts(now time.Time) bool { return now.Before(s.until) }

func (s *steadiness) prune(now time.Time) {
	maps.DeleteFunc(s.paidAt, func(_ source, at time.Time) bool { return at.Before(now) })
}

// link is what is known of the connection to one subscriber.
type link struct {
	conn network.Conn
	quic *quic.Conn // nil for other transports

	sampledAt time.Time
	late      time.Duration // for how long it has been late, less a part of the time in which it was not
	thinUntil time.Time
	// batchUntil is how long the subscriber needs the authors to batch their changes.
	batchUntil time.Time

	// These are for QUIC.
	total   int64     // bytes of all messages
	latest  int       // bytes of the latest message, which may be about to leave
	unsent  int       // bytes that had not left at the latest count
	emptyAt time.Time // when unsent was last zero
	sent    uint64    // the counter of the connection at the latest count
	carried int       // bytes that have left since the latest sample
	outlet  outlet

	// These are for other transports.
	unprobed int           // messages since the latest probe
	probedAt time.Time     // zero unless a probe is on its way
	least    time.Duration // round trip; zero before the first probe has ended
	excess   time.Duration // of the latest round trip
}

func newLink(c network.Conn) *link {
	l := &link{conn: c, unprobed: probeAfter}
	c.As(&l.quic)
	return l
}

// handed records a message of that size.
func (l *link) handed(bytes int, now time.Time) {
	l.resume(now)
	l.total, l.unsent, l.latest = l.total+int64(bytes), l.unsent+bytes, bytes
	l.unprobed++
}

// resume drops the earlier measurements if they are too old to compare.
func (l *link) resume(now time.Time) {
	if now.Sub(l.sampledAt) <= steadyFor {
		return
	}
	if l.quic != nil {
		l.count(l.quic.ConnectionStats(), now)
	}
	l.sampledAt, l.late, l.excess, l.carried = now, 0, 0, 0
}

// count brings unsent up to date.
func (l *link) count(stats quic.ConnectionStats, now time.Time) {
	sent := stats.BytesSent - min(stats.BytesLost+packetOverhead*stats.PacketsSent, stats.BytesSent)
	sent = max(sent, l.sent) // it falls after a loss, so that the retransmission does not count again
	carried := int(sent - l.sent)
	l.sent, l.unsent, l.carried = sent, l.unsent-carried, l.carried+carried
	if l.unsent <= 0 || now.Sub(l.emptyAt) > recountAfter {
		l.unsent, l.emptyAt = 0, now
	}
}

// quicQueueing returns a measure of how long a message waits in this node and in the network.
func (l *link) quicQueueing(elapsed time.Duration, now time.Time) time.Duration {
	stats := l.quic.ConnectionStats()
	l.count(stats, now)
	inNode := elapsed * time.Duration(max(l.unsent-l.latest, 0)) / time.Duration(max(l.carried, 1))
	l.carried = 0
	return inNodeWeight*inNode + max(stats.LatestRTT-stats.MinRTT, 0)
}

// probedQueueing returns by how much the latest probe was late, or the awaited one is.
func (l *link) probedQueueing(now time.Time) time.Duration {
	if l.probedAt.IsZero() || l.least == 0 {
		return l.excess
	}
	return max(l.excess, now.Sub(l.probedAt)-l.least)
}

func (l *link) wantsProbe() bool {
	switch {
	case l.quic != nil, !l.probedAt.IsZero():
		return false
	case l.excess > policy.RoomyDelay: // it may have been a single delay
		return true
	}
	return l.unprobed >= probeAfter
}

// probed records the round trip of a probe.
func (l *link) probed(took time.Duration) {
	if l.least == 0 || took < l.least {
		l.least = max(took, 1)
	}
	l.excess = took - l.least
}

// sample measures the link. unthinnable is whether thinned messages are still more than batches would be.
func (l *link) sample(unthinnable bool, now time.Time) {
	l.resume(now)
	elapsed := now.Sub(l.sampledAt)
	l.sampledAt = now
	queueing := l.probedQueueing(now)
	if l.quic != nil {
		queueing = l.quicQueueing(elapsed, now)
	}
	l.judge(queueing, min(elapsed, sampleEvery), unthinnable, now)
}

// judge records a sample that stands for the time elapsed.
func (l *link) judge(queueing, elapsed time.Duration, unthinnable bool, now time.Time) {
	if queueing <= policy.RoomyDelay {
		l.late = max(l.late-elapsed/onTimeWeight, 0)
		return
	}
	weighted := elapsed * min(queueing, maxLateWeight*policy.RoomyDelay) / policy.RoomyDelay
	if l.late = min(l.late+weighted, batchAfter); l.late >= thinAfter {
		l.thinUntil = now.Add(slowFor)
	}
	if unthinnable && l.late == batchAfter && queueing > batchDelay {
		l.batchUntil = now.Add(slowFor)
	}
}

// links holds the subscribers that have been sent the messages of a steady writer.
type links struct {
	network network.Network
	byPeer  map[peer.ID]*link
	holding map[peer.ID]*link // those whose outlet holds an RPC

	all, thinned steadiness // of all messages, and of those for slow links that batches would shrink
	sampledAt    time.Time
	needBatches  atomic.Bool // some subscriber does; unlike the rest, it may be read at any time
}

// split divides peers into those that get every message and those that get thinned ones.
func (ls *links) split(peers []peer.ID, now time.Time) (fast, slow []peer.ID) {
	if len(ls.byPeer) == 0 {
		return peers, nil
	}
	fast = make([]peer.ID, 0, len(peers))
	for _, p := range peers {
		if l := ls.byPeer[p]; l != nil && now.Before(l.thinUntil) {
			slow = append(slow, p)
		} else {
			fast = append(fast, p)
		}
	}
	return fast, slow
}

// handed records that d is leaving.
func (ls *links) handed(d *delivery, now time.Time) {
	bytes := proto.Size(d.message)
	onAnyTopic := source{author: d.author()}
	ls.all.note(onAnyTopic, steadyGap, now)
	if d.thinned && bytes < policy.SteadyBytes { // batches of larger ones would save little, and might not fit into a message
		ls.thinned.note(d.source(), steadyGap, now)
		if d.versions < policy.FullBatch {
			ls.thinned.note(onAnyTopic, sharedGap, now)
		}
	}
	steady := ls.all.lasts(now)
	for _, p := range d.to {
		l := ls.byPeer[p] // a known link may have a backlog of batches too
		if l == nil && steady {
			l = ls.connect(p)
		}
		if l != nil {
			l.handed(bytes, now)
		}
	}
}

// admit replaces the RPCs of a batch by those that pubsub may have now, at most one for each peer. These include held ones, also for
// other peers. It reports whether more may be ready.
func (ls *links) admit(rpcs map[peer.ID]*pubsub.RPC, now time.Time) (more bool) {
	for p, rpc := range rpcs {
		if l := ls.byPeer[p]; l != nil && l.quic != nil {
			l.outlet.add(rpc, l.total, now)
			ls.holding[p] = l
			delete(rpcs, p)
		}
	}
	for p, l := range ls.holding {
		rpc := l.outlet.release(ls.isCrowded(l, now), now)
		if rpc == nil {
			continue
		}
		if rpcs[p] = rpc; len(l.outlet.held) == 0 {
			delete(ls.holding, p)
		} else {
			more = true
		}
	}
	return more
}

// isCrowded reports whether several RPCs for l wait in pubsub.
func (ls *links) isCrowded(l *link, now time.Time) bool {
	if !l.outlet.isCrowded(l.total - int64(l.unsent)) { // a new count could only lower unsent
		return false
	}
	if l.count(l.quic.ConnectionStats(), now); !l.outlet.isCrowded(l.total - int64(l.unsent)) {
		return false
	}
	conns := ls.network.ConnsToPeer(l.conn.RemotePeer())
	return len(conns) == 1 && conns[0] == l.conn // pubsub might use any other
}

// connect adds the link to p. It returns nil if there is no connection that pubsub uses.
func (ls *links) connect(p peer.ID) *link {
	for _, c := range ls.network.ConnsToPeer(p) {
		if !c.Stat().Limited {
			ls.byPeer[p] = newLink(c)
		}
	}
	return ls.byPeer[p]
}

// sample measures the links that carry a steady writer's messages, if that is due. It returns those to probe now.
func (ls *links) sample(now time.Time) (probes []*link) {
	if now.Sub(ls.sampledAt) < sampleEvery {
		return nil
	}
	ls.sampledAt = now
	unthinnable := ls.thinned.lasts(now)
	for _, l := range ls.byPeer {
		steady := ls.all.lasts(now)
		if now.Before(l.thinUntil) {
			steady = unthinnable
		}
		if !steady {
			continue
		}
		if l.sample(unthinnable, now); l.wantsProbe() {
			l.probedAt, l.unprobed = now, 0
			probes = append(probes, l)
		}
		if now.Before(l.batchUntil) {
			ls.needBatches.Store(true)
		}
	}
	return probes
}

// prune forgets the connections that have ended, the sources that have paused, and a need for batches that is over.
func (ls *links) prune(now time.Time) {
	hasEnded := func(_ peer.ID, l *link) bool { return l.conn.IsClosed() }
	maps.DeleteFunc(ls.byPeer, hasEnded)
	maps.DeleteFunc(ls.holding, hasEnded)
	ls.all.prune(now)
	ls.thinned.prune(now)
	needed := false
	for _, l := range ls.byPeer {
		needed = needed || now.Before(l.batchUntil)
	}
	ls.needBatches.Store(needed)
}
