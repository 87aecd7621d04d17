package session

import (
	"context"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file holds the review with which the sync of a topic may end.

func (s *Session) review(ctx context.Context, topic string) error {
	var request []*wire.SyncFrame
	if err := s.node.Do(ctx, func() { request = s.TopicDone(topic) }); err != nil || request == nil {
		return err
	}
	if err := s.sendAll(request); err != nil {
		return err
	}
	f, err := s.Receive()
	if err != nil {
		return err
	}
	if err := s.receiveReport(topic, f); err != nil {
		return err
	}
	var wants []wire.Want
	if err := s.node.Do(ctx, func() { wants = s.ReviewWants(topic) }); err != nil {
		return err
	}
	if len(wants) > 0 {
		if err := s.Pull(ctx, topic, wants); err != nil {
			return err
		}
	}
	return s.node.Do(ctx, func() { s.EndReview(topic) })
}

// receiveReport reads the request or report that begins with f.
func (s *Session) receiveReport(topic string, f wire.SyncFrame) error {
	for {
		more, err := s.TakeReport(topic, &f)
		if err != nil || !more {
			return err
		}
		if f, err = s.Receive(); err != nil {
			return err
		}
	}
}

func (s *Session) answerReview(ctx context.Context, f wire.SyncFrame) error {
	if err := s.receiveReport(f.Review.Topic, f); err != nil {
		return err
	}
	var report []*wire.SyncFrame
	if err := s.node.Do(ctx, func() { report = s.AnswerReview(f.Review.Topic) }); err != nil {
		return err
	}
	return s.sendAll(report)
}
