// This file holds the forward stream, on which a peer passes a digest query on to a member that this node cannot reach. Two members
// behind NATs need it if the network has no relay.

package replica

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"golang.org/x/sync/semaphore"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/session"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// All values are guesses.
const (
	forwardAfter   = time.Second     // how long a member has to answer before peers are asked as well
	forwardTimeout = 3 * time.Second // for one forwarded query
	maxForwarders  = 16              // peers that are tried for one query
	maxForwards    = 16              // queries that this node has forwarded at once
	maxForwarded   = 64              // queries that it serves at once
	forwardRate    = 500             // queries per second that it serves for one peer, and their burst
)

var errNoForwarder = errors.New("no peer could forward the query")

func (r *Replica) forwardProtocol() protocol.ID {
	return protocol.ID("/p2pnode/" + r.cfg.Network + "/forward/1.0.0")
}

// digestRouter gets digest queries to members, directly or through a peer. It is safe for concurrent use.
type digestRouter struct {
	r               *Replica
	direct          *digestStreams
	asking, serving *semaphore.Weighted

	mu  sync.Mutex
	via map[gossipstate.ID]peer.ID // the peer that forwarded the latest query to each member
}

func newDigestRouter(r *Replica) *digestRouter {
	return &digestRouter{
		r: r, direct: newDigestStreams(r), via: map[gossipstate.ID]peer.ID{},
		asking: semaphore.NewWeighted(maxForwards), serving: semaphore.NewWeighted(maxForwarded),
	}
}

// ask returns member's answer to q, or the error of the direct attempt.
func (d *digestRouter) ask(ctx context.Context, member gossipstate.ID, q digestQuery) digestAnswer {
	d.mu.Lock()
	via := d.via[member]
	d.mu.Unlock()
	if via != "" && !d.r.ReadOnly(via) && !d.r.isConnected(PeerOf(member)) {
		if a := d.askVia(ctx, via, member, q); a.conclusive() {
			return a
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	forwarded := make(chan digestAnswer, 1)
	hedge := time.AfterFunc(forwardAfter, func() {
		a := d.askPeers(ctx, member, q)
		if forwarded <- a; a.conclusive() {
			cancel()
		}
	})
	direct := d.direct.ask(ctx, member, q)
	if direct.conclusive() {
		cancel()
	}
	if hedge.Stop() {
		if ctx.Err() != nil || d.r.isConnected(PeerOf(member)) { // a member that refuses this node would also refuse a peer
			return direct
		}
		hedge.Reset(0)
	}
	if a := <-forwarded; a.conclusive() && !direct.conclusive() {
		return a
	}
	return direct
}

// askPeers tries connected members in turn, until one is connected to member.
func (d *digestRouter) askPeers(ctx context.Context, member gossipstate.ID, q digestQuery) digestAnswer {
	var peers []peer.ID
	if err := d.r.do(ctx, func(t *loop) {
		for _, l := range t.links {
			if l.Owner != member && t.view.Live.Status(l.Owner) == liveness.Alive && !t.view.Access().ReadOnly(l.Owner) {
				peers = append(peers, l.peer)
			}
		}
	}); err != nil {
		return digestAnswer{err: err}
	}
	peers = slices.DeleteFunc(peers, func(p peer.ID) bool {
		id, _ := d.r.host.Peerstore().FirstSupportedProtocol(p, d.r.forwardProtocol())
		return id == ""
	})
	rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
	timeouts := 0 // after two, it is probably the member that is stalled
	for _, via := range peers[:min(len(peers), maxForwarders)] {
		a := d.askVia(ctx, via, member, q)
		if errors.Is(a.err, context.DeadlineExceeded) {
			timeouts++
		}
		if a.conclusive() || timeouts == 2 || ctx.Err() != nil {
			return a
		}
	}
	return digestAnswer{err: errNoForwarder}
}

// askVia asks the peer via to forward q to member, and records whether that worked.
func (d *digestRouter) askVia(ctx context.Context, via peer.ID, member gossipstate.ID, q digestQuery) (a digestAnswer) {
	if a.err = d.asking.Acquire(ctx, 1); a.err != nil {
		return a
	}
	defer d.asking.Release(1)
	limited, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	a = answerOf(d.request(limited, via, member, q))
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case a.conclusive():
		if len(d.via) >= liveness.MaxMembers {
			clear(d.via)
		}
		d.via[member] = via
	case ctx.Err() == nil:
		delete(d.via, member)
		a.err = errors.Join(a.err, limited.Err())
	}
	return a
}

// request is the initiator's side of a forward stream.
func (d *digestRouter) request(ctx context.Context, via peer.ID, member gossipstate.ID, q digestQuery) (list wire.SyncItems, _ error) {
	stream, err := d.r.host.NewStream(network.WithNoDial(network.WithAllowLimitedConn(ctx, syncService), syncService), via, d.r.forwardProtocol())
	if err != nil {
		return list, err
	}
	defer resetWith(ctx, stream)()
	defer stream.Close()
	s, err := session.Attach(stream, syncPeer{d.r, via})
	if err != nil {
		return list, err
	}
	defer s.Framer.Release()
	s.Framer.Queue(member[:])
	if err := s.Send(q.frame()); err != nil {
		return list, err
	}
	f, err := s.Receive()
	if err != nil {
		return list, err
	}
	if f.Done {
		return list, errLacksTopic
	}
	return s.ReceiveItems(f, q.topic)
}

// serve handles an inbound forward stream.
func (d *digestRouter) serve(ctx context.Context, stream network.Stream) {
	ctx, cancel := context.WithTimeout(ctx, 2*forwardTimeout)
	defer cancel()
	defer resetWith(ctx, stream)()
	if err := d.forward(ctx, stream); err != nil {
		d.r.countFault(err)
		stream.Reset()
		return
	}
	stream.Close()
}

// forward passes a member's query on to a connected member, and sends the answer back.
func (d *digestRouter) forward(ctx context.Context, stream network.Stream) error {
	from := syncPeer{d.r, stream.Conn().RemotePeer()}
	var allowed bool
	var delay time.Duration
	if err := from.do(ctx, func(t *loop) {
		l := t.links[from.peer]
		if allowed = l != nil && t.view.IsMember(l.Owner) && l.forwards.Tokens() > -forwardRate; allowed {
			delay = l.forwards.Reserve().Delay()
		}
	}); err != nil || !allowed {
		return errRefused
	}
	if !wait.Sleep(ctx, delay) {
		return ctx.Err()
	}
	if err := d.serving.Acquire(ctx, 1); err != nil {
		return err
	}
	defer d.serving.Release(1)
	s, err := session.Attach(stream, from)
	if err != nil {
		return err
	}
	defer s.Framer.Release()
	member, q, err := receiveForward(s)
	if err != nil {
		return err
	}
	if err := from.do(ctx, func(t *loop) { allowed = t.view.IsMember(member) }); err != nil || !allowed || !d.r.isConnected(PeerOf(member)) {
		return errRefused
	}
	switch a := d.direct.ask(ctx, member, q); {
	case errors.Is(a.err, errLacksTopic):
		return s.Send(&wire.SyncFrame{Done: true})
	case a.err != nil:
		return errRefused
	default:
		return s.SendItems(wire.SyncItems{Topic: q.topic, Items: a.items, Partial: a.disputes})
	}
}

// receiveForward reads the request of a forward stream.
func receiveForward(s *session.Session) (member gossipstate.ID, q digestQuery, err error) {
	if err := s.Framer.Read(func(b []byte) error {
		if len(b) != len(member) {
			return fmt.Errorf("%w: member of %d bytes", wire.ErrMalformed, len(b))
		}
		member = gossipstate.ID(b)
		return nil
	}); err != nil {
		return member, q, err
	}
	f, err := s.Receive()
	if err != nil {
		return member, q, err
	}
	if f.Wants == nil || !f.Wants.Digests || len(f.Wants.Wants) > 1 {
		return member, q, fmt.Errorf("%w: unexpected frame", wire.ErrMalformed)
	}
	if q.topic = f.Wants.Topic; len(f.Wants.Wants) == 1 {
		q.owner, q.from = f.Wants.Wants[0].Owner, f.Wants.Wants[0].Version
	}
	return member, q, nil
}
