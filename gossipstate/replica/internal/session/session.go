// Package session moves the frames of one sync stream, outside the loop of its replica: it does the framing, flow control and
// compression, and verifies signatures. Package syncer decides the order of the frames.
package session

import (
	"cmp"
	"context"
	"errors"

	"github.com/libp2p/go-libp2p/core/network"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/syncer"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Service names sync streams in the resource manager.
const Service = "p2pnode.sync"

// Node is what a session with one peer needs of its replica. Its methods are safe for concurrent use.
type Node interface {
	syncer.Topics
	// Do runs f on the goroutine that owns the Holder, and waits for it. After an error, f has not run and never will.
	Do(ctx context.Context, f func()) error
	// Store blocks until all copies that the node holds are on its disk.
	Store(ctx context.Context) error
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
	Extend       func() // postpones the timeout while a follower is sent the rest of a copy; may be nil
	Budget       int    // bytes that this node may send
	Handover     bool   // the responder stores its copies before it reports their digests

	node    Node
	aborted error // why this node has reset the stream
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
