// Package topicgate hides some pubsub topics from some peers, and leaves all other topics alone. It works on the
// streams of a pubsub, because the application chooses that pubsub's options, and because pubsub's own peer filter does
// not cover subscriptions, flood publishing or floodsub peers.
//
// A peer announces a subscription only once. A stream therefore remembers those that it has withheld, and announces
// them when the peer is allowed.
package topicgate

import (
	"bufio"
	"encoding/binary"
	"io"
	"sync"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-msgio"
	"google.golang.org/protobuf/encoding/protowire"
)

// writeTimeout is the deadline of an RPC that the gate adds, as in pubsub.
const writeTimeout = 30 * time.Second

// Limits on the RPCs of a throttled peer, which needs only subscriptions and control messages. Guesses.
const (
	maxThrottledRPC = 16 << 10  // bytes; larger ones are skipped
	maxSkippedRPC   = 128 << 10 // bytes; larger ones end the stream
	throttledRate   = 64 << 10  // bytes per second
	throttledCost   = 4 << 10   // bytes added to each RPC

	// A reader of two members forwards the messages of each to the other, after an IDONTWANT for a large one. For each message
	// that a peer is sent, it may therefore send two RPCs of that size beyond the rate, up to maxCredit bytes in all.
	maxCredit = 4 << 20

	// headStart delays each RPC to such a peer. A message wakes the writers of hundreds of them at once, and the other
	// peers would wait for the CPU behind those.
	headStart = time.Millisecond
)

// Policy decides what passes. Its methods are called concurrently, and only Pause may block.
type Policy interface {
	// TakesPart reports whether the peer on c may send and receive everything of a topic.
	TakesPart(c network.Conn, topic string) bool
	// Subscribed reports that a peer which does not take part in a topic has subscribed to it.
	Subscribed(c network.Conn, topic string)
	// Reads reports whether such a peer may receive the topic, and Forwards whether it gets one message of it.
	Reads(p peer.ID, topic string) bool
	Forwards(data []byte) bool
	// Throttles reports whether all RPCs of p are limited in size and rate.
	Throttles(p peer.ID) bool
	// Pause delays such a peer for up to d.
	Pause(p peer.ID, d time.Duration)
}

// Gate filters the streams of a pubsub. It is safe for concurrent use.
type Gate struct {
	prefix string
	policy Policy

	mu      sync.Mutex
	filters map[*filter]bool // of the open streams
	credits map[peer.ID]int  // in bytes; only of peers with an outbound stream
}

// New returns a gate for the topics that begin with prefix.
func New(prefix string, policy Policy) *Gate {
	return &Gate{prefix: prefix, policy: policy, filters: map[*filter]bool{}, credits: map[peer.ID]int{}}
}

// Refresh announces and cancels subscriptions after the policy has changed. It does not block.
func (g *Gate) Refresh() { g.refresh(func(*filter) bool { return true }) }

// RefreshPeer is Refresh for one peer.
func (g *Gate) RefreshPeer(p peer.ID) { g.refresh(func(f *filter) bool { return f.peer == p }) }

func (g *Gate) refresh(match func(*filter) bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for f := range g.filters {
		if match(f) && !f.stale.Swap(true) {
			go f.refresh()
		}
	}
}

func (g *Gate) open(s network.Stream, inbound bool, write func([]byte) (int, error)) *filter {
	f := &filter{gate: g, stream: s, peer: s.Conn().RemotePeer(), inbound: inbound, write: write,
		announced: map[string]bool{}}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.filters[f] = true
	return f
}

func (g *Gate) close(f *filter) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.filters, f)
	if !f.inbound {
		delete(g.credits, f.peer)
	}
}

// earn credits the peer of an outbound filter for a message that it is sent.
func (g *Gate) earn(f *filter, bytes int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.filters[f] {
		g.credits[f.peer] = min(g.credits[f.peer]+2*(bytes+throttledCost), maxCredit)
	}
}

// spend pays for an RPC of p from its credit, and returns how long p must wait for the rest.
func (g *Gate) spend(p peer.ID, bytes int) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	cost := bytes + throttledCost
	paid := min(cost, g.credits[p])
	if paid > 0 {
		g.credits[p] -= paid
	}
	return time.Duration(cost-paid) * time.Second / throttledRate
}

// Outbound wraps a stream that pubsub writes. The peer receives nothing of a topic that it may not use.
func (g *Gate) Outbound(s network.Stream) network.Stream {
	return &outbound{Stream: s, filter: g.open(s, false, s.Write)}
}

type outbound struct {
	network.Stream
	filter  *filter
	partial []byte // the beginning of the next RPC
}

func (s *outbound) Write(b []byte) (int, error) {
	if s.filter.gate.policy.Throttles(s.filter.peer) {
		s.filter.gate.policy.Pause(s.filter.peer, headStart)
	}
	rest := b
	if len(s.partial) > 0 {
		rest = append(s.partial, b...)
	}
	for {
		rpc, n := protowire.ConsumeBytes(rest)
		if n < 0 {
			s.partial = append([]byte(nil), rest...)
			return len(b), nil
		}
		if err := s.filter.forward(rpc); err != nil {
			return 0, err
		}
		rest = rest[n:]
	}
}

func (s *outbound) Close() error {
	s.filter.gate.close(s.filter)
	return s.Stream.Close()
}

func (s *outbound) Reset() error {
	s.filter.gate.close(s.filter)
	return s.Stream.Reset()
}

// Inbound wraps the stream handler of pubsub, so that a peer takes no place in the mesh of a topic that it may not use.
// RPCs above pubsub's default size limit pass unfiltered, so a topic's validator must still check the sender.
func (g *Gate) Inbound(handler network.StreamHandler) network.StreamHandler {
	return func(s network.Stream) {
		r, w := io.Pipe()
		defer r.Close()
		f := g.open(s, true, w.Write)
		defer g.close(f)
		go func() {
			var err error
			for in := bufio.NewReader(s); err == nil; {
				err = f.receive(in, w)
			}
			w.CloseWithError(err)
		}()
		handler(&inbound{s, r})
	}
}

type inbound struct {
	network.Stream
	filtered io.Reader
}

func (s *inbound) Read(b []byte) (int, error) { return s.filtered.Read(b) }

// receive reads one RPC and forwards it. Only pubsub knows the application's size limit, so a large RPC is copied to
// unfiltered without being held in memory.
func (f *filter) receive(in *bufio.Reader, unfiltered io.Writer) error {
	size, err := binary.ReadUvarint(in)
	if err != nil {
		return err
	}
	if f.gate.policy.Throttles(f.peer) {
		if size > maxSkippedRPC {
			return msgio.ErrMsgTooLarge
		}
		f.gate.policy.Pause(f.peer, f.gate.spend(f.peer, int(size)))
		if size > maxThrottledRPC {
			_, err = in.Discard(int(size))
			return err
		}
	}
	if size <= pubsub.DefaultMaxMessageSize {
		rpc := make([]byte, size)
		if _, err := io.ReadFull(in, rpc); err != nil {
			return err
		}
		return f.forward(rpc)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, err := unfiltered.Write(binary.AppendUvarint(nil, size)); err != nil {
		return err
	}
	_, err = io.CopyN(unfiltered, in, int64(size))
	return err
}
