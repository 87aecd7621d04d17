// This file holds the streams that carry push-sum messages.

package live

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate/aggregate"
	"github.com/p2pnode/p2pnode/gossipstate/aggregate/internal/estimate"
)

// Limits of the streams. All are guesses.
const (
	ioTimeout   = 10 * time.Second // to open a stream or write a message
	reopenAfter = time.Second      // after a stream has failed
	readRate    = 16               // messages per second from one peer, four times what it should send
	readBurst   = 64
)

// links are the push-sum streams of one period of activity: at most one to and one from each connected peer. Sending to all connected
// peers keeps the graph symmetric, so every node that sends mass also receives some. It opens no connection.
type links struct {
	a        *Aggregator
	protocol protocol.ID
	out      map[peer.ID]*link // used only by the goroutine of runRounds
	turns    []peer.ID         // the peers that are still to get a message in this pass, in random order
	running  sync.WaitGroup

	mu sync.Mutex
	in map[peer.ID]network.Stream // nil after close
}

// link is the sending side of the stream to one peer.
type link struct {
	messages chan estimate.Message // unbuffered: a message is accepted only while the stream is open and idle
	cancel   context.CancelFunc
}

// openLinks starts to accept streams. Peers learn of that by identify.
func openLinks(a *Aggregator) *links {
	l := &links{
		a: a, out: map[peer.ID]*link{}, in: map[peer.ID]network.Stream{},
		protocol: protocol.ID("/p2pnode/" + a.replica.Network() + "/sum/" + a.topic.Name() + "/1.0.0"),
	}
	a.replica.Host().SetStreamHandler(l.protocol, l.serve)
	return l
}

// close ends all streams and waits for their goroutines.
func (l *links) close() {
	l.a.replica.Host().RemoveStreamHandler(l.protocol)
	for _, out := range l.out {
		out.cancel()
	}
	l.mu.Lock()
	in := l.in
	l.in = nil
	l.mu.Unlock()
	for _, s := range in {
		_ = s.Reset()
	}
	l.running.Wait()
}

// update keeps a link to each connected member that is alive and accepts the protocol.
func (l *links) update(ctx context.Context, alive map[peer.ID]bool) {
	h, wanted := l.a.replica.Host(), map[peer.ID]bool{}
	for _, p := range h.Network().Peers() {
		if id, _ := h.Peerstore().FirstSupportedProtocol(p, l.protocol); id == "" || !alive[p] {
			continue
		}
		if wanted[p] = true; l.out[p] == nil {
			ctx, cancel := context.WithCancel(ctx)
			out := &link{make(chan estimate.Message), cancel}
			l.out[p] = out
			l.running.Go(func() { l.maintain(ctx, p, out.messages) })
		}
	}
	for p, out := range l.out {
		if !wanted[p] {
			out.cancel()
			delete(l.out, p)
		}
	}
}

// send hands m to the next peer whose stream is ready, and reports whether there was one. It does not block.
func (l *links) send(m estimate.Message) bool {
	for range len(l.turns) + len(l.out) {
		if len(l.turns) == 0 {
			l.turns = slices.Collect(maps.Keys(l.out))
			rand.Shuffle(len(l.turns), func(i, j int) { l.turns[i], l.turns[j] = l.turns[j], l.turns[i] })
		}
		out := l.out[l.turns[0]]
		if l.turns = l.turns[1:]; out == nil {
			continue
		}
		select {
		case out.messages <- m:
			return true
		default:
		}
	}
	return false
}

// maintain writes messages to p until ctx ends, and replaces a stream that has failed.
func (l *links) maintain(ctx context.Context, p peer.ID, messages <-chan estimate.Message) {
	for ctx.Err() == nil {
		opening, cancel := context.WithTimeout(network.WithNoDial(ctx, "push-sum"), ioTimeout)
		s, err := l.a.replica.Stream(opening, p, l.protocol)
		cancel()
		if err == nil {
			l.write(ctx, s, messages)
		}
		select {
		case <-ctx.Done():
		case <-time.After(reopenAfter):
		}
	}
}

// write sends messages on s until that fails or ctx ends, and then resets s.
func (l *links) write(ctx context.Context, s network.Stream, messages <-chan estimate.Message) {
	defer s.Reset()
	defer context.AfterFunc(ctx, func() { _ = s.Reset() })() // interrupts a blocked write
	// libp2p negotiates the protocol with the first write. The peer would give up waiting for that if its turn came late.
	_ = s.SetWriteDeadline(time.Now().Add(ioTimeout))
	if _, err := s.Write(nil); err != nil {
		return
	}
	for {
		select {
		case <-ctx.Done():
			return
		case m := <-messages:
			body := m.Encode()
			_ = s.SetWriteDeadline(time.Now().Add(ioTimeout))
			n, err := s.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(body))), body...))
			if err != nil {
				if n == 0 {
					l.a.unsent(m)
				}
				return
			}
			l.a.count(&l.a.stats.Sent)
		}
	}
}

// serve reads the messages of one inbound stream.
func (l *links) serve(s network.Stream) {
	defer s.Reset()
	from := s.Conn().RemotePeer()
	if !l.accept(from, s) {
		return
	}
	defer l.release(from, s)
	for limit := rate.NewLimiter(readRate, readBurst); ; {
		body, err := readFrame(s)
		if err == nil {
			if !limit.Allow() || !l.a.replica.Contributes(from, aggregate.Key) {
				return
			}
			err = l.a.receive(body)
		}
		if err != nil {
			if errors.Is(err, estimate.ErrMalformed) {
				l.a.count(&l.a.stats.MalformedMessages)
			}
			return
		}
		l.a.count(&l.a.stats.Received)
	}
}

func readFrame(r io.Reader) ([]byte, error) {
	var size uint16
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	if size > estimate.MaxMessage {
		return nil, estimate.ErrMalformed
	}
	body := make([]byte, size)
	_, err := io.ReadFull(r, body)
	return body, err
}

// accept makes s the only inbound stream of a peer. It reports false after close.
func (l *links) accept(from peer.ID, s network.Stream) bool {
	l.mu.Lock()
	old, open := l.in[from], l.in != nil
	if open {
		l.in[from] = s
		l.running.Add(1)
	}
	l.mu.Unlock()
	if old != nil {
		_ = old.Reset()
	}
	return open
}

func (l *links) release(from peer.ID, s network.Stream) {
	defer l.running.Done()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.in[from] == s {
		delete(l.in, from)
	}
}
