// This file holds the frames of the access exchange, which carries the authorities' state.

package session

import (
	"context"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// AskLists requests newer versions of the authorities' state, and applies them.
func (s *Session) AskLists(ctx context.Context) error {
	s.Lists = true
	ask := wire.SyncWants{Topic: wire.Members}
	if err := s.node.Do(ctx, func() { ask.Wants = s.ListWants() }); err != nil {
		return err
	}
	if err := s.Send(&wire.SyncFrame{Wants: &ask}); err != nil {
		return err
	}
	return s.receiveUpdates(ctx, wire.Members, expected{update: anyUpdate})
}

// AnswerLists answers AskLists, and returns the versions that the peer holds.
func (s *Session) AnswerLists(ctx context.Context) (theirs []wire.Want, err error) {
	s.Lists = true
	f, err := s.Receive()
	if err != nil {
		return nil, err
	}
	if f.Wants == nil || f.Wants.Topic != wire.Members || f.Wants.Digests {
		return nil, ErrUnexpectedFrame
	}
	if err := checkWants(f.Wants.Wants); err != nil {
		return nil, err
	}
	var newer []wire.Want
	if err := s.node.Do(ctx, func() { newer = s.NewerLists(f.Wants.Wants) }); err != nil {
		return nil, err
	}
	return f.Wants.Wants, s.sendUpdates(ctx, wire.Members, newer, false)
}
