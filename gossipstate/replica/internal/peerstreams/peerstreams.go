// Package peerstreams makes the gossipsub subscriptions of a peer last as long as any of its connections.
//
// Up to at least v0.20, pubsub has one stream in each direction for a peer. When either ends, it erases the peer's
// subscriptions, which the peer never repeats. It also keeps writing to the dead connection of a peer that has restarted,
// and cannot serve two processes with one key. So pubsub is given two streams that stand for all connections of a peer,
// and this package opens, replaces and merges the real ones.
package peerstreams

import (
	"context"
	"slices"
	"sync"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"

	"github.com/p2pnode/p2pnode/gossipstate/internal/readers"
)

// Opener opens a stream on a given connection.
type Opener func(context.Context, network.Conn, protocol.ID) (network.Stream, error)

// Host wraps the host that is given to pubsub. It is safe for concurrent use.
type Host struct {
	host.Host
	open          Opener
	mayDisconnect func(peer.ID) bool
	lags          func() *readers.Lags // may return nil
	requested     chan struct{}        // holds a token after requestOutbound

	mu    sync.Mutex // also guards all that the peers hold; never held across I/O
	peers map[peer.ID]*remote
}

// New returns a Host that uses h, and open for all streams to a peer after the first. mayDisconnect reports whether a peer
// that can no longer be written to may lose its connections. lags returns where slow peers are recorded, or nil.
func New(h host.Host, open Opener, mayDisconnect func(peer.ID) bool, lags func() *readers.Lags) *Host {
	wrapped := &Host{
		Host: h, open: open, mayDisconnect: mayDisconnect, lags: lags, requested: make(chan struct{}, 1), peers: map[peer.ID]*remote{},
	}
	h.Network().Notify(&network.NotifyBundle{ConnectedF: wrapped.connected, DisconnectedF: wrapped.disconnected})
	return wrapped
}

// connected serves a peer that has subscribed on a limited connection, and now has another.
func (h *Host) connected(_ network.Network, c network.Conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if r := h.peers[c.RemotePeer()]; r != nil {
		r.requestOutbound()
	}
}

// disconnected stops the writer of c. One that is waiting to replace its stream would not notice that c has closed.
func (h *Host) disconnected(_ network.Network, c network.Conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if r := h.peers[c.RemotePeer()]; r != nil {
		r.update()
	}
}

// remote holds the two streams that pubsub has for one peer. Its methods require Host.mu.
type remote struct {
	host    *Host
	id      peer.ID
	in      *inbound        // nil if there is none
	out     *outbound       // nil if there is none
	handled <-chan struct{} // closed when pubsub has finished with the latest inbound; nil after that
}

// remote returns the state of a peer. The caller must hold mu, and call update before it releases that.
func (h *Host) remote(id peer.ID) *remote {
	if h.peers[id] == nil {
		h.peers[id] = &remote{host: h, id: id}
	}
	return h.peers[id]
}

// change runs f under the lock, and then update.
func (r *remote) change(f func()) {
	r.host.mu.Lock()
	defer r.host.mu.Unlock()
	f()
	r.update()
}

// update adapts both streams to a change of the real ones.
func (r *remote) update() {
	if r.in != nil {
		r.in.dropEndedSources()
	}
	if r.out != nil {
		r.out.chooseConnections()
	}
	if r.in == nil && r.out == nil && r.handled == nil && r.host.peers[r.id] == r {
		delete(r.host.peers, r.id)
	}
}

// SetStreamHandler implements host.Host. The handler gets one stream for each peer.
func (h *Host) SetStreamHandler(id protocol.ID, handler network.StreamHandler) {
	h.Host.SetStreamHandler(id, func(s network.Stream) { h.receive(s, handler) })
}

// SetStreamHandlerMatch is like SetStreamHandler.
func (h *Host) SetStreamHandlerMatch(id protocol.ID, match func(protocol.ID) bool, handler network.StreamHandler) {
	h.Host.SetStreamHandlerMatch(id, match, func(s network.Stream) { h.receive(s, handler) })
}

// NewStream implements host.Host. The stream ends only when no connection of the peer accepts one.
func (h *Host) NewStream(ctx context.Context, p peer.ID, ids ...protocol.ID) (network.Stream, error) {
	s, err := h.Host.NewStream(ctx, p, ids...)
	if err != nil {
		s, err = h.openOnNewest(ctx, p, err)
	}
	if err != nil {
		return nil, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	r := h.remote(p)
	if r.out != nil {
		r.out.end()
	}
	out := newOutbound(r, s)
	r.out = out
	if r.in != nil {
		go r.in.announce() // pubsub has erased the subscriptions if an earlier stream has ended
	}
	r.update()
	return out, nil
}

// openOnNewest makes a second attempt to open a stream to a peer that has written, because pubsub makes none. The host
// may have chosen a dead connection, or timed out waiting for identify. For any other peer it returns firstErr.
func (h *Host) openOnNewest(ctx context.Context, p peer.ID, firstErr error) (network.Stream, error) {
	var in *inbound
	h.mu.Lock()
	if r := h.peers[p]; r != nil {
		in = r.in
	}
	h.mu.Unlock()
	conns := newest(slices.DeleteFunc(h.Network().ConnsToPeer(p), isUnusable))
	if in == nil || len(conns) == 0 {
		return nil, firstErr
	}
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	return h.open(ctx, conns[0], in.Protocol())
}
