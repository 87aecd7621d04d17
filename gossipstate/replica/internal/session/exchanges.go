// This file runs the exchanges of package syncer on a stream.

package session

import (
	"context"
	"errors"
	"io"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/syncer"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// run drives m to its end. It applies the updates that arrive.
func (s *Session) run(ctx context.Context, m *syncer.Machine) error {
	return s.runInto(ctx, m, s.apply)
}

// runInto is like run, but passes the updates to take.
func (s *Session) runInto(ctx context.Context, m *syncer.Machine, take batchFunc) (err error) {
	defer func() {
		if m.HasClaims() {
			_ = s.node.Do(context.WithoutCancel(ctx), m.Release) // it fails only if the node has stopped
		}
	}()
	for err == nil {
		frames, step := m.Next()
		if err := s.sendAll(frames); err != nil {
			return err
		}
		switch step {
		case syncer.Finished:
			return nil
		case syncer.Decide:
			err = s.try(ctx, m.Decide)
		case syncer.Receive:
			err = s.receiveFrame(m)
		case syncer.ReceiveUpdates:
			err = s.receiveUpdates(ctx, m, take)
		case syncer.SendUpdates:
			err = s.sendUpdates(ctx, m)
		case syncer.Store:
			err = m.Stored(s.node.Store(ctx))
		}
	}
	return err
}

func (s *Session) sendAll(frames []*wire.SyncFrame) error {
	for _, f := range frames {
		if err := s.Send(f); err != nil {
			return err
		}
	}
	return nil
}

func (s *Session) receiveFrame(m *syncer.Machine) error {
	f, err := s.Receive()
	switch {
	case err == nil:
		return m.Receive(&f)
	case errors.Is(err, io.EOF) && m.Closed():
		return nil
	}
	return err
}

// runHellos runs an exchange of hellos, and turns flow control on if the peer supports it.
func (s *Session) runHellos(ctx context.Context, m *syncer.Machine) error {
	err := s.run(ctx, m)
	if err == nil && m.Hello.Paced {
		s.Framer.Acknowledge()
	}
	return err
}

// Greet is the initiator's side of the hellos.
func (s *Session) Greet(ctx context.Context, ours *wire.SyncHello) error {
	ours.Paced = true
	return s.runHellos(ctx, syncer.Greet(s.Sync, ours))
}

// Respond answers the initiator's hello, and then its requests until it closes the stream.
func (s *Session) Respond(ctx context.Context) error {
	if err := s.runHellos(ctx, syncer.AnswerHello(s.Sync)); err != nil {
		return err
	}
	return s.run(ctx, syncer.Serve(s.Sync, s.node, s.Handover))
}

// SyncAll reconciles every common topic. It ends early when either side's byte budget is used up.
func (s *Session) SyncAll(ctx context.Context) error {
	return s.run(ctx, syncer.SyncAll(s.Sync, s.node.Topics(), s.node.PeerIsMember))
}

// Pull requests the owners in wants, and applies the answers.
func (s *Session) Pull(ctx context.Context, topic string, wants []wire.Want) error {
	return s.run(ctx, syncer.Pull(s.Sync, topic, wants))
}

// Fetch is like Pull, but passes each verified update to take instead of applying it.
func (s *Session) Fetch(ctx context.Context, topic string, wants []wire.Want, take func(*wire.Verified) error) error {
	takeEach := func(_ context.Context, _ []*wire.SyncUpdate, verified []wire.Verified) error {
		for i := range verified {
			if err := take(&verified[i]); err != nil {
				return err
			}
		}
		return nil
	}
	return s.runInto(ctx, syncer.Pull(s.Sync, topic, wants), takeEach)
}

// AskLists requests newer versions of the authorities' state, and applies them.
func (s *Session) AskLists(ctx context.Context) error { return s.run(ctx, syncer.AskLists(s.Sync)) }

// AnswerLists answers AskLists, and returns the versions that the peer holds.
func (s *Session) AnswerLists(ctx context.Context) (theirs []wire.Want, err error) {
	m := syncer.AnswerLists(s.Sync)
	err = s.run(ctx, m)
	return m.Wants, err
}

// Digests sends a digest query, and returns the items of the answer.
func (s *Session) Digests(query *wire.SyncFrame) ([]wire.Item, error) {
	list, err := s.DigestList(query)
	return list.Items, err
}

// DigestList is like Digests, but returns the whole answer.
func (s *Session) DigestList(query *wire.SyncFrame) (wire.SyncItems, error) {
	if err := s.Send(query); err != nil {
		return wire.SyncItems{}, err
	}
	f, err := s.Receive()
	if err != nil {
		return wire.SyncItems{}, err
	}
	return s.ReceiveItems(f, query.Wants.Topic)
}

// SendItems sends a list in as many frames as it needs.
func (s *Session) SendItems(list wire.SyncItems) error { return s.sendAll(policy.ItemFrames(list)) }

// ReceiveItems reads the list of items that begins with f.
func (s *Session) ReceiveItems(f wire.SyncFrame, topic string) (wire.SyncItems, error) {
	m := syncer.ReceiveItems(topic)
	if err := m.Receive(&f); err != nil {
		return wire.SyncItems{}, err
	}
	if err := s.run(context.Background(), m); err != nil { // it waits only for the stream
		return wire.SyncItems{}, err
	}
	return m.Items, nil
}
