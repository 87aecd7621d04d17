// This file moves the stream on which pubsub writes to a peer when that peer has a new connection.
//
// A peer that restarts with the same key leaves a dead connection behind, for 30 s in the case of QUIC. Up to at least
// v0.20, pubsub keeps writing to that connection. When it ends, pubsub also erases the subscriptions that have arrived
// on the new one, which the peer never repeats. So pubsub is given one stream that outlives the connection.

package p2phost

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-msgio/pbio"
	"github.com/multiformats/go-multistream"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// moveTimeout bounds the opening of a stream on the new connection, as libp2p does for any stream.
const moveTimeout = 10 * time.Second

// movingHost wraps the host that is given to pubsub.
type movingHost struct {
	host.Host
	gate   *replica.Gate   // of the wrapped host, which a stream on a given connection bypasses; may be nil
	topics func() []string // those to which pubsub subscribes

	inbound  sync.Map // by peer.ID: the network.Stream that pubsub reads
	outbound sync.Map // by peer.ID: the *movingStream
}

func (h *movingHost) SetStreamHandler(id protocol.ID, handler network.StreamHandler) {
	h.Host.SetStreamHandler(id, func(s network.Stream) {
		p := s.Conn().RemotePeer()
		h.inbound.Store(p, s)
		defer h.inbound.CompareAndDelete(p, s)
		if found, ok := h.outbound.Load(p); ok {
			out := found.(*movingStream)
			if old := out.current(); s.Conn().Stat().Opened.After(old.Stat().Opened) {
				out.move(old, s.Conn())
			}
		}
		handler(s)
	})
}

func (h *movingHost) NewStream(ctx context.Context, p peer.ID, ids ...protocol.ID) (network.Stream, error) {
	s, err := h.Host.NewStream(ctx, p, ids...)
	if err != nil {
		return nil, err
	}
	out := &movingStream{Stream: s, host: h, stream: s}
	h.outbound.Store(p, out)
	return out, nil
}

// reopen opens a stream on c, and announces the subscriptions on it as pubsub would.
func (h *movingHost) reopen(c network.Conn, id protocol.ID) (network.Stream, error) {
	ctx, cancel := context.WithTimeout(context.Background(), moveTimeout)
	defer cancel()
	s, err := c.NewStream(ctx)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { _ = s.Reset() })()
	var hello pubsubpb.RPC
	for _, topic := range h.topics() {
		hello.Subscriptions = append(hello.Subscriptions, &pubsubpb.RPC_SubOpts{Subscribe: new(true), Topicid: &topic})
	}
	if err = s.SetProtocol(id); err == nil {
		err = multistream.SelectProtoOrFail(id, s)
	}
	if err == nil {
		err = pbio.NewDelimitedWriter(s).WriteMsg(&hello)
	}
	if err != nil {
		_ = s.Reset()
		return nil, err
	}
	return s, nil
}

// movingStream is the stream on which pubsub writes to one peer.
type movingStream struct {
	network.Stream // the first one, for its peer and protocol
	host           *movingHost
	deadline       time.Time // of writes, which one goroutine makes

	moving sync.RWMutex // held during a move, so that writes wait for the new stream

	mu     sync.Mutex
	stream network.Stream
	ended  atomic.Bool
}

// current waits for the end of a move, and returns the stream in use.
func (s *movingStream) current() network.Stream {
	s.moving.RLock()
	defer s.moving.RUnlock()
	return s.stream
}

// move replaces old with a stream on c, unless it has been replaced already.
func (s *movingStream) move(old network.Stream, c network.Conn) {
	s.moving.Lock()
	defer s.moving.Unlock()
	if s.stream != old || s.ended.Load() || !s.host.gate.Admits(c.RemotePeer()) {
		return
	}
	next, err := s.host.reopen(c, s.Protocol())
	if err != nil {
		return
	}
	s.mu.Lock()
	unused := next
	if !s.ended.Load() {
		s.stream, unused = next, old
	}
	s.mu.Unlock()
	_ = unused.Reset()
}

// replace reports whether a stream that has failed has a successor. It opens one if the peer writes on another connection.
func (s *movingStream) replace(failed network.Stream) bool {
	if in, ok := s.host.inbound.Load(s.Conn().RemotePeer()); ok {
		if c := in.(network.Stream).Conn(); c != failed.Conn() {
			s.move(failed, c)
		}
	}
	return s.current() != failed
}

// Read returns only when the stream has ended, because the peer never writes to it.
func (s *movingStream) Read(b []byte) (int, error) {
	for {
		stream := s.current()
		if n, err := stream.Read(b); err == nil || !s.replace(stream) {
			return n, err
		}
	}
}

// Write writes one whole RPC.
func (s *movingStream) Write(b []byte) (int, error) {
	for {
		stream := s.current()
		_ = stream.SetWriteDeadline(s.deadline) // a broken stream fails the write too
		if n, err := stream.Write(b); err == nil || !s.replace(stream) {
			return n, err
		}
	}
}

func (s *movingStream) SetWriteDeadline(t time.Time) error {
	s.deadline = t
	return nil
}

func (s *movingStream) Close() error { return s.end().Close() }
func (s *movingStream) Reset() error { return s.end().Reset() }

// end returns the last stream. It must not wait for a move, which may be waiting for the goroutine of pubsub that calls it.
func (s *movingStream) end() network.Stream {
	s.host.outbound.CompareAndDelete(s.Conn().RemotePeer(), s)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended.Store(true)
	return s.stream
}
