// Package session runs one sync stream: it reads, checks and writes the frames, and verifies signatures, outside the loop of
// its replica. What the frames say is decided by holder.Sync.
package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/libp2p/go-libp2p/core/network"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// Service names sync streams in the resource manager.
	Service = "p2pnode.sync"
	// MaxRequests limits the requests of one session. Each topic needs five: staged updates, the list of hashes, the items, a review
	// and its pull. Requests for cells are not counted, because a reconcile.View limits them.
	MaxRequests = 5 * wire.MaxTopics
)

// ErrUnexpectedFrame is the fault of a peer that sends a frame out of turn.
var ErrUnexpectedFrame = fmt.Errorf("%w: unexpected frame", wire.ErrMalformed)

// Node is what a session with one peer needs of its replica. Its methods are safe for concurrent use.
type Node interface {
	// Do runs f on the goroutine that owns the Holder, and waits for it. After an error, f has not run and never will.
	Do(ctx context.Context, f func()) error
	// Store blocks until all copies that the node holds are on its disk.
	Store(ctx context.Context) error
	// Topics returns the topics that the node is on, with members first, and HasLeft whether it has left one.
	Topics() []string
	HasLeft(topic string) bool
	// Domain returns what the updates of a topic are verified against.
	Domain(topic string) wire.Domain
	// PeerIsMember reports whether the peer is more than a follower, and PeerIsEstablished whether it has priority.
	PeerIsMember() bool
	PeerIsEstablished() bool
	// CountBytes counts the bytes of a frame: "in" or "out".
	CountBytes(direction string, n int)
}

// Session is one side of a sync stream. Only one goroutine may use it.
type Session struct {
	*holder.Sync // set it before any method but Send and Receive
	Framer       *Framer
	Budget       int  // bytes that this node may send
	Handover     bool // the responder stores its copies before it reports their digests

	node     Node
	aborted  error // why this node has reset the stream
	requests int   // answered by the responder, not counting requests for cells
}

// Attach returns the session on a stream. Call Framer.Release at its end.
func Attach(stream network.Stream, node Node) (*Session, error) {
	f, err := NewFramer(stream, Service, policy.SyncTimeout, node.CountBytes)
	if err != nil {
		return nil, err
	}
	f.countsUnacked = true
	s := &Session{Framer: f, Budget: sessionBytes, node: node}
	if stream.Conn().Stat().Limited {
		s.Budget = limitedBytes
	}
	return s, nil
}

// try is Node.Do for a function that can fail.
func (s *Session) try(ctx context.Context, f func() error) error {
	var fault error
	err := s.node.Do(ctx, func() { fault = f() })
	return errors.Join(err, fault)
}

// Send writes one frame.
func (s *Session) Send(f *wire.SyncFrame) error { return s.Framer.Write(wire.MarshalSyncFrame(f)) }

// Receive reads one frame.
func (s *Session) Receive() (f wire.SyncFrame, err error) {
	err = s.Framer.Read(func(b []byte) error {
		if s.Framer.window.on && len(b) > 0 && b[0] == deflated {
			f, err = inflate(b)
		} else {
			f, err = wire.UnmarshalSyncFrame(b)
		}
		return err
	})
	return f, cmp.Or(s.aborted, err)
}

func (s *Session) receiveHello() (*wire.SyncHello, error) {
	f, err := s.Receive()
	if err == nil && f.Hello == nil {
		err = fmt.Errorf("%w: no hello", wire.ErrMalformed)
	}
	return f.Hello, err
}

// Greet is the initiator's side of the hellos.
func (s *Session) Greet(ctx context.Context, ours *wire.SyncHello) error {
	ours.Paced = true
	if err := s.Send(&wire.SyncFrame{Hello: ours}); err != nil {
		return err
	}
	theirs, err := s.receiveHello()
	if err != nil {
		return err
	}
	if theirs.Paced {
		s.Framer.Acknowledge()
	}
	return s.node.Do(ctx, func() { s.TakeHello(theirs) })
}

// Respond answers the initiator's hello, and then its requests until it closes the stream.
func (s *Session) Respond(ctx context.Context) error {
	hello, err := s.receiveHello()
	if err != nil {
		return err
	}
	paced := hello.Paced
	if err := s.try(ctx, func() (err error) {
		hello, err = s.AnswerHello(hello)
		return err
	}); err != nil {
		return err
	}
	hello.Paced = paced
	if err := s.Send(&wire.SyncFrame{Hello: hello}); err != nil {
		return err
	}
	if paced {
		s.Framer.Acknowledge()
	}
	for s.requests < MaxRequests {
		f, err := s.Receive()
		if errors.Is(err, io.EOF) {
			return s.node.Do(ctx, s.Served)
		}
		if err != nil {
			return err
		}
		if err := s.answer(ctx, f); err != nil {
			return err
		}
		if f.Ask == nil { // see answerAsk
			s.requests++
		}
	}
	return fmt.Errorf("%w: over %d requests", wire.ErrTooLarge, MaxRequests)
}

// answer serves one request of the initiator.
func (s *Session) answer(ctx context.Context, f wire.SyncFrame) error {
	left := false
	on := func(topic string) bool {
		left = s.node.HasLeft(topic)
		return slices.Contains(s.node.Topics(), topic)
	}
	switch {
	case f.Ask != nil && on(f.Ask.Topic):
		return s.answerAsk(ctx, f.Ask)
	case f.Items != nil && on(f.Items.Topic):
		return s.answerItems(ctx, f)
	case f.Review != nil && on(f.Review.Topic):
		return s.answerReview(ctx, f)
	case f.Wants != nil && on(f.Wants.Topic):
		if err := checkWants(f.Wants.Wants); err != nil {
			return err
		}
		if f.Wants.Digests {
			return s.answerDigests(ctx, f.Wants)
		}
		return s.sendUpdates(ctx, f.Wants.Topic, f.Wants.Wants, false)
	case left: // not a fault: the peer may not know yet
		return holder.ErrTopicLeft
	default:
		return ErrUnexpectedFrame
	}
}
