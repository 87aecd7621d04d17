// This file drives the push trees: it moves their frames over push streams, and verifies and applies the updates in them.

package replica

import (
	"context"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/tree"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/session"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	pushService = "p2pnode.push"
	// pushIdle is how long a sender keeps a stream without frames. The receiver waits twice as long.
	pushIdle = 30 * time.Second
	// pushRetry is how long a peer is left out of the trees after a stream to it has failed.
	pushRetry = time.Second
	// pushQueue is how many frames may wait for one stream. Further changes wait in the state.
	pushQueue = 4
	// pushRate is how many frames, updates and list elements per second are read from one peer (guess). A faster sender is made to wait.
	pushRate  = 4096
	pushBurst = 4 * wire.MaxFrameItems
	// maxPushStreams is how many push streams of one peer are read at a time. A new one may arrive before the end of the last.
	maxPushStreams = 2
)

// pushLink is the state of a link's push streams. Each side opens its own when it has a frame to send.
type pushLink struct {
	supported bool                 // the peer serves the push protocol
	out       chan *wire.PushFrame // nil unless sendPushes is running
	retryAt   time.Time
	inbound   int
	limit     *rate.Limiter // nil before the first inbound stream
}

func (r *Replica) pushProtocol() protocol.ID {
	return protocol.ID("/p2pnode/" + r.cfg.Network + "/push/1.0.0")
}

// pushes reports whether this node takes part in push trees. In an open network, only gossipsub scores the peers that forward changes.
func (r *Replica) pushes() bool { return r.keepsKeys() && !r.follows && !r.cfg.PullOnly }

// exchangesPushes reports whether both ends of l push. Pushes would soon use up the byte limit of a relayed connection.
func (t *loop) exchangesPushes(l *link) bool {
	return l.push.supported && t.r.pushes() && t.isDirect(l)
}

// isDirect reports whether l has a connection that no relay limits.
func (t *loop) isDirect(l *link) bool {
	return t.r.host.Network().Connectedness(l.peer) == network.Connected
}

// syncedFromNonPusher reports whether a change came in a sync with its owner, which cannot push it to this node. That owner may be
// behind a relay or in pull mode, so this node takes its place as the root of its tree.
func (t *loop) syncedFromNonPusher(owner gossipstate.ID, a holder.Arrival) bool {
	l := t.links[PeerOf(owner)]
	return a.Cause == holder.CauseSync && l != nil && a.From == owner && !t.exchangesPushes(l)
}

func (t *loop) newTree(tt *topicState) *tree.Tree {
	return tree.New(tree.Node{
		Topic: tt.Name, Load: &t.Meter,
		Peers: func() []wire.ID { return t.pushPeers(tt.Name) },
		Held: func(owner wire.ID) wire.Version {
			item, _ := tt.State.Item(owner)
			return item.Version
		},
		Update: func(owner wire.ID, after wire.Version, to wire.ID) (wire.Update, bool) {
			u, ok := tree.Delta(tt.State, owner, after)
			return u, ok && !t.ExceedsPeer(&u.Digest, to)
		},
		Writable: func(to wire.ID) bool {
			l := t.links[PeerOf(to)]
			return l != nil && len(l.push.out) < pushQueue
		},
	})
}

// pushPeers returns the members with which this node exchanges pushes on topic.
func (t *loop) pushPeers(topic string) []wire.ID {
	v, now := t.Holder, time.Now()
	return t.Peers.ForPushes(t.r.self, func(p *policy.Peer) bool {
		l := t.links.of(p)
		if l == nil || now.Before(l.push.retryAt) || !t.exchangesPushes(l) {
			return false
		}
		return v.IsMember(l.Owner) && v.Holding(l.Owner, topic) == holder.Holds
	})
}

// flushPushes sends the frames that are due, and returns when more will be, or the zero time.
func (t *loop) flushPushes(now time.Time) (next time.Time) {
	for _, name := range t.r.topicNames() {
		trees := t.topics[name].tree
		for _, f := range trees.Frames(now) {
			l := t.links[PeerOf(f.To)]
			if l.push.out == nil {
				out := make(chan *wire.PushFrame, pushQueue)
				l.push.out = out
				t.tasks.spawn(func(ctx context.Context) { t.r.sendPushes(ctx, l, out) })
			}
			l.push.out <- &f.PushFrame // it has space: see Writable
		}
		if at := trees.Next(); !at.IsZero() && (next.IsZero() || at.Before(next)) {
			next = at
		}
	}
	return next
}

// pushesLost removes l from all trees, until they next look for peers.
func (t *loop) pushesLost(l *link, now time.Time) {
	for _, tt := range t.topics {
		tt.tree.Lost(l.Owner, now)
	}
}

// sendPushes writes the frames of out to a new stream, until that fails or is idle.
func (r *Replica) sendPushes(ctx context.Context, l *link, out chan *wire.PushFrame) {
	err := r.writePushes(ctx, l.peer, out)
	r.do(ctx, func(t *loop) {
		switch now := time.Now(); {
		case err != nil:
			r.counters.one(CountPush, "failed")
			l.push.out, l.push.retryAt = nil, now.Add(pushRetry)
			t.pushesLost(l, now)
		case len(out) > 0: // it came while the stream was closing
			t.tasks.spawn(func(ctx context.Context) { r.sendPushes(ctx, l, out) })
		default:
			l.push.out = nil
		}
	})
}

func (r *Replica) writePushes(ctx context.Context, p peer.ID, out chan *wire.PushFrame) error {
	open, cancel := context.WithTimeout(network.WithNoDial(ctx, pushService), openTimeout)
	stream, err := r.host.NewStream(open, p, r.pushProtocol())
	cancel()
	if err != nil {
		return err
	}
	defer resetWith(ctx, stream)()
	f := session.NewWriter(stream, pushIdle, r.countPushBytes)
	idle := time.NewTimer(pushIdle)
	defer idle.Stop()
	for {
		select {
		case <-ctx.Done():
			stream.Reset()
			return nil
		case <-idle.C:
			return stream.Close()
		case frame := <-out:
			idle.Reset(pushIdle)
			r.counters.one(CountPush, "sent")
			if err := f.Write(wire.MarshalPushFrame(frame)); err != nil {
				stream.Reset()
				return err
			}
		}
	}
}

func (r *Replica) countPushBytes(direction string, n int) {
	r.counters.add(CountPushBytes, direction, uint64(n))
}

// servePushes reads an inbound push stream.
func (r *Replica) servePushes(ctx context.Context, stream network.Stream) {
	defer stream.Reset()
	var from *link
	if err := r.do(ctx, func(t *loop) { from = t.admitPushes(stream.Conn().RemotePeer()) }); err != nil || from == nil {
		r.counters.one(CountPush, "refused")
		return
	}
	defer r.do(ctx, func(*loop) { from.push.inbound-- })
	f, err := session.NewFramer(stream, pushService, 2*pushIdle, r.countPushBytes)
	if err != nil {
		return
	}
	defer f.Release()
	for err == nil {
		err = r.receivePush(ctx, from, f)
	}
	r.countFault(err)
}

// admitPushes returns the link of p if p may open another push stream, and otherwise nil.
func (t *loop) admitPushes(p peer.ID) *link {
	l := t.links[p]
	if l == nil || !t.IsMember(l.Owner) || l.push.inbound >= maxPushStreams {
		return nil
	}
	if l.push.limit == nil {
		l.push.limit = rate.NewLimiter(pushRate, pushBurst)
	}
	l.push.inbound++
	return l
}

// receivePush reads and verifies one frame, and has the loop process it.
func (r *Replica) receivePush(ctx context.Context, from *link, f *session.Framer) error {
	var frame wire.PushFrame
	err := f.Read(func(data []byte) (err error) {
		frame, err = wire.UnmarshalPushFrame(data)
		return err
	})
	if err != nil {
		return err
	}
	cost := 1 + len(frame.Updates) + len(frame.Haves) + len(frame.Grafts) + len(frame.Prunes)
	if err := from.push.limit.WaitN(ctx, cost); err != nil {
		return err
	}
	var fresh []wire.Update
	for _, u := range frame.Updates {
		if r.pushedCopies.covers(frame.Topic, &u.Digest) {
			r.counters.one(CountPush, "duplicate")
		} else {
			fresh = append(fresh, u)
		}
	}
	verified, errs := wire.VerifyBatch(r.domain(frame.Topic), fresh)
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	queue := r.queue(r.established.has(from.peer))
	return r.doIn(ctx, queue, func(t *loop) { t.takePush(from, &frame, verified, time.Now()) })
}

// takePush applies the verified updates of a frame, and passes the frame to the topic's tree.
func (t *loop) takePush(from *link, f *wire.PushFrame, verified []wire.Verified, now time.Time) {
	tt := t.topics[f.Topic]
	if tt == nil || tt.Name == wire.Members || tt.Phase == holder.TopicLeft { // the peer may not know yet that the topic was left
		return
	}
	for i := range verified {
		// receive counts every failure, and starts the pull that repairs it.
		_, _, _ = t.Receive(tt.Topic, &verified[i], holder.Arrival{From: from.Owner, Cause: holder.CauseRumor, Heard: true, Pushed: true}, now)
		owner := verified[i].Update().Digest.Owner
		if item, held := tt.State.Item(owner); held {
			t.r.pushedCopies.items.Store(tt.Key(owner), item)
		}
	}
	tt.tree.Receive(from.Owner, f, now)
	t.dueRumorNeed(now)
}

// pushedCopies lets the readers of push streams skip the verification of duplicates. It is safe for concurrent use.
type pushedCopies struct {
	items sync.Map // policy.Key to the wire.Item that was held after a recent push; the loop clears it every second
}

// covers reports whether the node has recently held the state under d, or a later one.
func (c *pushedCopies) covers(topic string, d *gossipstate.Digest) bool {
	stored, ok := c.items.Load(policy.Key{Topic: topic, Owner: d.Owner})
	if !ok {
		return false
	}
	held := stored.(wire.Item)
	return held == d.Item() || (held.Generation == d.Generation && held.Version > d.Version)
}
