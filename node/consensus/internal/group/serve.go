// This file is the voter's side of a request.

package group

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// Limits of a voter. All are guesses.
const (
	maxClientStreams = 256              // of one client
	maxReaderStreams = 256              // of all other peers together
	maxReaderRequest = 4 << 10          // bytes in a request of a peer that is not a client
	ioTimeout        = 30 * time.Second // for each ioBytes of a request or an answer
	ioBytes          = 32 << 10
)

// streamSet tracks the inbound streams, so that Run can end them.
type streamSet struct {
	running sync.WaitGroup

	mu      sync.Mutex
	closed  bool
	cancels map[network.Stream]context.CancelFunc
	calls   map[peer.ID]int // requests in progress by client; those of other peers are under ""
}

// handler adapts serve, whose context ends with Run. The stream is reset afterwards, unless serve has closed it.
func (s *streamSet) handler(serve func(context.Context, network.Stream)) network.StreamHandler {
	return func(stream network.Stream) {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		closing := &closeTracker{Stream: stream}
		defer closing.finish()
		s.mu.Lock()
		if s.closed {
			s.mu.Unlock()
			return
		}
		if s.cancels == nil {
			s.cancels = map[network.Stream]context.CancelFunc{}
		}
		s.cancels[stream] = func() { cancel(); _ = stream.Reset() }
		s.running.Add(1)
		s.mu.Unlock()
		defer s.running.Done()
		serve(ctx, closing)
		s.mu.Lock()
		delete(s.cancels, stream)
		s.mu.Unlock()
	}
}

// closeTracker is a stream that knows whether it was closed. A reset after Close could discard the last frame.
type closeTracker struct {
	network.Stream
	closed bool
}

func (c *closeTracker) Close() error {
	c.closed = true
	return c.Stream.Close()
}

func (c *closeTracker) finish() {
	if !c.closed {
		_ = c.Reset()
	}
}

func (s *streamSet) close() {
	s.mu.Lock()
	s.closed = true
	cancels := s.cancels
	s.cancels = nil
	s.mu.Unlock()
	for _, cancel := range cancels {
		cancel()
	}
	s.running.Wait()
}

// admit counts a request under key, unless that has limit requests already. The caller must release it.
func (s *streamSet) admit(key peer.ID, limit int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.calls == nil {
		s.calls = map[peer.ID]int{}
	}
	if s.calls[key] >= limit {
		return false
	}
	s.calls[key]++
	return true
}

func (s *streamSet) release(key peer.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.calls[key]--; s.calls[key] == 0 {
		delete(s.calls, key)
	}
}

// isClient reports whether p may change the state.
func (g *Group) isClient(p peer.ID) bool {
	if g.replica.ReadOnly(p) {
		return false
	}
	if p == g.self || g.trusts(p) {
		return true
	}
	if g.replica.HasAuthorities() {
		return g.replica.Contributes(p, Key)
	}
	return g.cfg.AnyClient || slices.Contains(g.cfg.Clients, p)
}

// serveCall handles one stream, which carries one request, keep-alives, and one answer.
func (g *Group) serveCall(ctx context.Context, stream network.Stream) {
	from := stream.Conn().RemotePeer()
	client := g.isClient(from)
	key, streams, size := peer.ID(""), maxReaderStreams, uint32(maxReaderRequest)
	if client {
		key, streams, size = from, maxClientStreams, MaxMessage+forwardSize
		defer conns.Hold(g.replica.Host(), conns.Request, from)()
	}
	if !g.streams.admit(key, streams) {
		return
	}
	defer g.streams.release(key)
	write := func(f frame) error {
		for piece := range slices.Chunk(f.encode(), ioBytes) {
			_ = stream.SetWriteDeadline(time.Now().Add(ioTimeout))
			if _, err := stream.Write(piece); err != nil {
				return err
			}
		}
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan frame, 1)
	var helpers sync.WaitGroup
	defer helpers.Wait()
	defer stream.CloseRead()
	helpers.Go(func() {
		known, request, err := readRequest(&renewingReader{stream: stream}, size)
		switch {
		case err == nil:
			helpers.Go(func() { answers <- g.answerPeer(ctx, from, client, known, request) })
			_ = stream.SetReadDeadline(time.Time{})
			_, _ = stream.Read(make([]byte, 1)) // returns when the caller has gone
		case errors.Is(err, errMalformed) && !client:
			answers <- frame{kind: kindNotClient}
			return
		case errors.Is(err, errMalformed):
			g.counters.malformed.Add(1)
		}
		cancel()
	})
	keepAlive := time.NewTicker(keepAliveTicks * g.tick())
	defer keepAlive.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-keepAlive.C:
			if write(frame{kind: kindWorking}) != nil {
				cancel()
			}
		case f := <-answers:
			if write(f) == nil {
				_ = stream.Close()
			}
			return
		}
	}
}

// answer returns the answer to a request of a peer or of this node. known is the group that the sender knows, if any.
func (g *Group) answer(ctx context.Context, from peer.ID, client bool, known ID, request frame) frame {
	v := g.running()
	if v == nil || v.status().seatedAt == 0 || !slices.Contains([]ID{{}, v.id.Group, v.id.Predecessor}, known) {
		return frame{kind: kindNotVoting}
	}
	if view, _ := g.View(); view.RolledBack { // for clients that have not seen the notice
		return textFrame(kindRefused, ErrRolledBack)
	}
	if request.kind != kindAny {
		v.awaitLeader(ctx)
	}
	l := v.status().leadership
	if l == nil && request.kind != kindAny {
		return v.redirect()
	}
	ended := v.done
	if l != nil {
		ended = l.done
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-ended:
			cancel()
		case <-ctx.Done():
		}
	}()
	var body []byte
	var err error
	switch request.kind {
	case kindLeader, kindAny:
		body, err = g.service.Handle(ctx, Request{From: from, Client: client, Body: request.body, Group: v.id.Group, Machine: v.machine, Leader: l})
	case kindAdd, kindRemove:
		if err = errMalformed; len(request.body) == len(gossipstate.ID{}) {
			err = v.administer(ctx, from, request.kind, replica.PeerOf(gossipstate.ID(request.body)))
		}
	default:
		err = errors.New("the voter runs a version that does not know this request")
	}
	switch {
	case err == nil && len(body) <= MaxMessage:
		return frame{kindAnswer, body}
	case err == nil:
		return textFrame(kindFailed, ErrTooLarge)
	case errors.Is(err, ErrNotLeader) || ctx.Err() != nil:
		return v.redirect()
	case errors.Is(err, ErrNotClient):
		return frame{kind: kindNotClient}
	case errors.Is(err, ErrRefused):
		return textFrame(kindRefused, err)
	}
	return textFrame(kindFailed, err)
}

// awaitLeader waits up to a tick for an election to end. A caller that is sent away just before may try a dead voter next, and lose an
// election timeout there.
func (v *voter) awaitLeader(ctx context.Context) {
	var limit <-chan time.Time
	for _, changed := v.View(); v.status().leader == ""; _, changed = v.View() {
		if limit == nil {
			limit = time.After(v.tick())
		}
		select {
		case <-changed:
		case <-limit:
			return
		case <-ctx.Done():
			return
		}
	}
}

func (v *voter) redirect() frame {
	if leader := v.status().leader; leader != "" && leader != v.self {
		return frame{kindRedirect, appendFixed(nil, ownerOf(leader))}
	}
	return frame{kind: kindRedirect}
}

// renewingReader gives each ioBytes of a stream a deadline of their own.
type renewingReader struct {
	stream network.Stream
	left   int
}

func (r *renewingReader) Read(b []byte) (int, error) {
	if r.left <= 0 {
		r.left = ioBytes
		_ = r.stream.SetReadDeadline(time.Now().Add(ioTimeout))
	}
	n, err := r.stream.Read(b)
	r.left -= n
	return n, err
}
