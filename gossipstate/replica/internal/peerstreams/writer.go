// This file keeps a stream open on one connection.

package peerstreams

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/multiformats/go-multistream"
)

const (
	openTimeout = 10 * time.Second // as libp2p allows any stream
	// maxStreams is how many streams a connection gets. rust-libp2p ignores the fifth, and all later ones.
	maxStreams = 4

	// The delay before a stream is replaced doubles while streams end at once. Guesses.
	reopenMin, reopenMax = 100 * time.Millisecond, 10 * time.Second
	// maxHoldUp is how long one connection may delay the others of its peer. Guess.
	maxHoldUp = 250 * time.Millisecond
)

// writer writes RPCs on one connection.
type writer struct {
	out     *outbound
	conn    network.Conn
	stop    context.CancelFunc
	stopped <-chan struct{}
	rpcs    chan []byte   // each with its length
	greet   chan struct{} // holds a token while the subscriptions should be repeated
	late    bool          // it has not taken the latest offer; used only by offer
}

// offer passes an RPC to a writer that is one of several. One that has fallen behind misses RPCs until it has caught up.
func (w *writer) offer(rpc []byte) {
	wait := maxHoldUp
	if w.late {
		wait = 0
	}
	select {
	case w.rpcs <- rpc:
		w.late = false
		return
	default:
	}
	select {
	case w.rpcs <- rpc:
		w.late = false
	case <-w.stopped:
	case <-time.After(wait):
		w.late = true
	}
}

// run writes to s, or to a new stream if that is nil, and replaces each stream that ends. It returns when ctx ends or no
// stream can be opened, and reports whether the peer's pubsub has then become unreachable on a connection that is still open.
func (w *writer) run(ctx context.Context, s network.Stream) (deaf bool) {
	for delay, streams := time.Duration(0), 1; ; s, streams = nil, streams+1 {
		if streams > maxStreams && w.out.peer.host.mayDisconnect(w.conn.RemotePeer()) {
			return true
		}
		var err error
		if s == nil {
			if s, err = w.open(ctx); err != nil {
				hasNoPubsub := errors.Is(err, multistream.ErrNotSupported[protocol.ID]{})
				hasEnded := w.conn.IsClosed() || errors.Is(err, net.ErrClosed) // QUIC fails the streams of a connection first
				return !hasNoPubsub && !hasEnded && ctx.Err() == nil
			}
		}
		opened := time.Now()
		if w.serve(ctx, s); w.conn.IsClosed() {
			return false
		}
		if time.Since(opened) > delay+time.Second {
			delay = 0
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(delay):
			delay = min(max(2*delay, reopenMin), reopenMax)
		}
	}
}

func (w *writer) open(ctx context.Context) (network.Stream, error) {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	s, err := w.out.peer.host.open(ctx, w.conn, w.out.Protocol())
	if err == nil && !write(s, w.subscriptions()) {
		_ = s.Reset() // serve then returns at once
	}
	return s, err
}

// serve writes to s until that or ctx ends, and then resets s.
func (w *writer) serve(ctx context.Context, s network.Stream) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = s.Reset() })
	go func() {
		defer cancel()
		_, _ = s.Read(make([]byte, 1)) // the peer never writes, so this returns when the stream has ended
	}()
	for ok := true; ok; {
		select {
		case <-ctx.Done():
			return
		case <-w.greet:
			ok = write(s, w.subscriptions())
		case rpc := <-w.rpcs:
			ok = write(s, rpc)
		}
	}
}

// subscriptions returns the RPC with which pubsub would begin a stream, or nil.
func (w *writer) subscriptions() []byte {
	w.out.peer.host.mu.Lock()
	defer w.out.peer.host.mu.Unlock()
	return w.out.topics.announcement()
}

// write reports whether s is still usable. It waits for a peer that has stalled, which a new stream would not help, while pubsub
// drops what exceeds its queue. The transport ends the connection of a peer that is gone.
func write(s network.Stream, rpc []byte) bool {
	if len(rpc) == 0 {
		return true
	}
	_ = s.SetWriteDeadline(time.Time{}) // a broken stream fails the write too
	_, err := s.Write(rpc)
	return err == nil
}
