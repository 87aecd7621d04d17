// This file carries Raft messages between voters. Each voter opens one stream to each other voter and sends its messages on it; the
// receiver sends only keep-alives back.

package group

import (
	"bufio"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/p2pnode/p2pnode/discovery/conns"
)

const (
	// linkQueue is the number of messages that wait for a stream. Raft repeats those that are dropped.
	linkQueue = 2 * maxInflightMessages
	// linkTimeouts is the number of election timeouts after which a silent stream is replaced, and an unused link to a peer outside the
	// roster is closed (guess).
	linkTimeouts = 3
	// keepAliveTicks is the number of ticks between keep-alives.
	keepAliveTicks = 3
)

var errDeclined = errors.New("it does not take part in this group")

// link is the sending side of the connection to one peer.
type link struct {
	queue  chan *raftpb.Message
	redial signal
	store  atomic.Uint64         // the peer's store; 0 while there is no stream
	invite atomic.Bool           // see hello.Invite
	err    atomic.Pointer[error] // why the last stream ended
	cancel context.CancelFunc
	used   time.Time // belongs to the voter's goroutine
}

// link returns the link to p, and starts it if there is none.
func (v *voter) link(ctx context.Context, p peer.ID) *link {
	l := v.links[p]
	if l == nil {
		l = &link{queue: make(chan *raftpb.Message, linkQueue), redial: newSignal()}
		ctx, l.cancel = context.WithCancel(ctx)
		v.links[p] = l
		v.workers.Go(func() { v.maintain(ctx, p, l) })
	}
	l.used = time.Now()
	return l
}

// connect keeps links to the roster and to the peers that are being added, and closes other links once they are unused.
func (v *voter) connect(ctx context.Context) {
	wanted := v.live.roster.peers()
	if v.leadership != nil {
		for p, asked := range v.leadership.candidates {
			if wanted = append(wanted, p); time.Since(asked) > v.cfg.ElectionTimeout {
				delete(v.leadership.candidates, p)
			}
		}
	}
	for _, p := range wanted {
		if p != v.self {
			v.link(ctx, p)
		}
	}
	for p, l := range v.links {
		if invite := v.leadership != nil && slices.Contains(wanted, p); l.invite.Swap(invite) != invite && invite {
			l.redial.raise()
		}
		if time.Since(l.used) > linkTimeouts*v.cfg.ElectionTimeout {
			l.cancel()
			delete(v.links, p)
			delete(v.senders, p)
		}
	}
}

// reaches reports whether there is a stream to a store.
func (v *voter) reaches(store uint64) bool {
	l := v.links[v.peerOf(store)]
	return store == v.id.Store || l != nil && l.store.Load() == store
}

func (v *voter) send(m *raftpb.Message) {
	if v.unelectable(m) {
		return
	}
	outcome := raft.SnapshotFailure
	if v.reaches(m.GetTo()) {
		select {
		case v.links[v.peerOf(m.GetTo())].queue <- m:
			outcome = raft.SnapshotFinish // if the snapshot is lost after all, the next append is rejected and Raft sends it again
		default:
		}
	}
	if outcome == raft.SnapshotFailure {
		v.raft.ReportUnreachable(m.GetTo())
	}
	if m.GetType() == raftpb.MsgSnap {
		v.raft.ReportSnapshot(m.GetTo(), outcome)
	}
}

// maintain keeps a stream to p open until ctx ends.
func (v *voter) maintain(ctx context.Context, p peer.ID, l *link) {
	defer conns.Hold(v.replica.Host(), conns.Voter, p)()
	for backoff := v.tick() / 2; ctx.Err() == nil; backoff = min(2*backoff, v.cfg.ElectionTimeout) {
		err := v.transmit(ctx, p, l)
		if l.err.Store(&err); l.store.Swap(0) != 0 {
			backoff = v.tick() / 2
		}
		select {
		case <-ctx.Done():
		case <-l.redial:
		case <-time.After(backoff):
		}
	}
}

// redial opens a stream regardless of libp2p's dial backoff, which grows to minutes. The caller must pace its attempts.
func (g *Group) redial(ctx context.Context, p peer.ID, id protocol.ID) (network.Stream, error) {
	conns.ClearBackoff(g.replica.Host(), p)
	return g.replica.Stream(ctx, p, id)
}

// transmit opens a stream and writes the queued messages to it until it fails.
func (v *voter) transmit(ctx context.Context, p peer.ID, l *link) error {
	timeout := linkTimeouts * v.cfg.ElectionTimeout
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	opening := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	defer opening.Stop()
	stream, err := v.redial(ctx, p, raftProtocol(v.replica.Network()))
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = stream.Reset() })
	if _, err := stream.Write(appendFixed(nil, hello{v.id.Group, v.id.Store, l.invite.Load()})); err != nil {
		return err
	}
	var w welcome
	if err := readFixed(stream, &w); err != nil {
		return err
	}
	if opening.Stop(); !validStore(w.Store) {
		return errDeclined
	}
	l.store.Store(w.Store)
	v.workers.Go(func() {
		for keepAlives := make([]byte, 16); ctx.Err() == nil; {
			_ = stream.SetReadDeadline(time.Now().Add(timeout))
			if _, err := stream.Read(keepAlives); err != nil {
				cancel(err)
			}
		}
	})
	return l.drain(ctx, bufio.NewWriterSize(stream, 32<<10), w.Store)
}

// drain writes the messages for a store, and flushes whenever the queue is empty.
func (l *link) drain(ctx context.Context, w *bufio.Writer, store uint64) error {
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case m := <-l.queue:
			body, err := proto.Marshal(m)
			if err == nil && m.GetTo() == store {
				_, err = w.Write(frame{kindRaft, body}.encode())
			}
			if err == nil && len(l.queue) == 0 {
				err = w.Flush()
			}
			if err != nil {
				return err
			}
		}
	}
}

// serveRaft is the receiving side of a link.
func (g *Group) serveRaft(ctx context.Context, stream network.Stream) {
	from := stream.Conn().RemotePeer()
	_ = stream.SetDeadline(time.Now().Add(linkTimeouts * g.cfg.ElectionTimeout))
	var h hello
	if readFixed(stream, &h) != nil || !validStore(h.Store) {
		return
	}
	var v *voter
	if g.believes(from) {
		greeting, cancel := context.WithTimeout(ctx, linkTimeouts*g.cfg.ElectionTimeout) // the node may still be starting
		_ = g.do(greeting, func(s *supervisor) error { v = s.greet(from, h); return nil })
		cancel()
	}
	if v == nil || h.Store == v.id.Store {
		_, _ = stream.Write(appendFixed(nil, welcome{}))
		_ = stream.Close()
		return
	}
	if _, err := stream.Write(appendFixed(nil, welcome{v.id.Store})); err != nil {
		return
	}
	_ = stream.SetDeadline(time.Time{})
	var helper sync.WaitGroup
	defer helper.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	helper.Go(func() { v.keepAlive(ctx, from, stream) })
	v.consume(from, h.Store, stream)
}

// trusts reports whether p is a configured or a known voter.
func (g *Group) trusts(p peer.ID) bool {
	view, _ := g.View()
	return slices.Contains(view.Voters, p) || slices.Contains(g.cfg.Voters, p)
}

// keepAlive shows the sender that its stream works, and resets the stream when the voter stops.
func (v *voter) keepAlive(ctx context.Context, from peer.ID, stream network.Stream) {
	defer stream.Reset()
	_ = v.do(ctx, func() error { // the peer is back, so the stream to it need not wait for its backoff
		if l := v.links[from]; l != nil {
			l.redial.raise()
		}
		return nil
	})
	for {
		select {
		case <-ctx.Done():
			return
		case <-v.done:
			return
		case <-time.After(keepAliveTicks * v.tick()):
		}
		_ = stream.SetWriteDeadline(time.Now().Add(linkTimeouts * v.cfg.ElectionTimeout))
		if _, err := stream.Write([]byte{0}); err != nil {
			return
		}
	}
}

// consume passes the messages of a stream to the voter's goroutine, and then the end of the stream.
func (v *voter) consume(from peer.ID, store uint64, stream io.Reader) {
	deliver := func(m *raftpb.Message) bool {
		select {
		case v.inbox <- inbound{from, m}:
			return true
		case <-v.done:
			return false
		}
	}
	r := newMessageReader(stream, store, v.id.Store, keepAliveTicks*v.tick(), func(m *raftpb.Message) { deliver(m) })
	for {
		m, err := r.next()
		if errors.Is(err, errMalformed) {
			v.counters.malformed.Add(1)
		}
		if !deliver(m) || err != nil {
			return
		}
	}
}
