// This file holds the part of a sync that finds out which owners' copies differ, and the queries for digests.

package session

import (
	"context"
	"fmt"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// SyncAll reconciles every common topic. The members topic goes first, because other topics accept only owners that it holds. SyncAll
// ends early when either side's byte budget is used up.
func (s *Session) SyncAll(ctx context.Context) error {
	for _, topic := range s.node.Topics() {
		if err := s.syncTopic(ctx, topic); err != nil || s.Truncated {
			return err
		}
		if err := s.review(ctx, topic); err != nil || s.Truncated {
			return err
		}
	}
	if !s.node.PeerIsMember() {
		return nil
	}
	return s.node.Do(ctx, s.Witnessed)
}

func (s *Session) syncTopic(ctx context.Context, topic string) error {
	var equal, named bool
	var wants []wire.Want
	if err := s.try(ctx, func() (err error) {
		if equal, err = s.Agrees(topic); err == nil && !equal {
			wants, named = s.NamedWants(topic)
		}
		return err
	}); err != nil || equal {
		return err
	}
	if len(wants) > 0 {
		if err := s.Pull(ctx, topic, wants); err != nil || s.Truncated {
			return err
		}
	}
	list, err := s.findDifference(ctx, topic, named)
	if err == nil && list != nil {
		err = s.exchange(ctx, list)
	}
	return err
}

// findDifference returns the items to send, or nil if there is nothing to exchange.
func (s *Session) findDifference(ctx context.Context, topic string, named bool) (list *wire.SyncItems, err error) {
	var c *holder.Comparison
	err = s.try(ctx, func() (err error) {
		c, err = s.Compare(topic, named)
		return err
	})
	for err == nil {
		var ask *wire.SyncAsk
		if err := s.try(ctx, func() (err error) {
			ask, list, err = c.Next()
			return err
		}); err != nil || ask == nil {
			return list, err
		}
		err = s.ask(ctx, c, ask)
	}
	return nil, err
}

// ask sends one request of a comparison, and gives it the answer.
func (s *Session) ask(ctx context.Context, c *holder.Comparison, ask *wire.SyncAsk) error {
	if err := s.Send(&wire.SyncFrame{Ask: ask}); err != nil {
		return err
	}
	switch f, err := s.Receive(); {
	case err != nil:
		return err
	case f.Hashes != nil:
		return s.try(ctx, func() error { return c.TakeHashes(f.Hashes) })
	default:
		return c.TakeCells(f.Cells)
	}
}

// exchange sends the initiator's items, receives the peer's updates, and sends those that the peer wants.
func (s *Session) exchange(ctx context.Context, list *wire.SyncItems) error {
	if !list.Partial {
		defer s.releaseClaims(ctx, list.Topic)
	}
	if err := s.SendItems(*list); err != nil {
		return err
	}
	var wants []wire.Want
	if err := s.receiveUpdates(ctx, list.Topic, expected{update: anyUpdate, wants: func(w *wire.SyncWants) error {
		if wants = append(wants, w.Wants...); len(w.Wants) == 0 {
			return fmt.Errorf("%w: no wants", wire.ErrMalformed)
		}
		return checkWants(wants)
	}}); err != nil {
		return err
	}
	return s.sendUpdates(ctx, list.Topic, wants, true)
}

func (s *Session) releaseClaims(ctx context.Context, topic string) {
	_ = s.node.Do(context.WithoutCancel(ctx), func() { s.Release(topic) }) // it fails only if the node has stopped
}

// answerAsk sends cells or hashes. A list of hashes counts as a request, because no reconcile.View limits those.
func (s *Session) answerAsk(ctx context.Context, ask *wire.SyncAsk) error {
	var answer *wire.SyncFrame
	if err := s.try(ctx, func() (err error) {
		answer, err = s.AnswerAsk(ask)
		return err
	}); err != nil {
		return err
	}
	if answer.Hashes != nil {
		s.requests++
	}
	return s.Send(answer)
}

// answerItems is the responder's side of exchange.
func (s *Session) answerItems(ctx context.Context, f wire.SyncFrame) error {
	topic := f.Items.Topic
	list, err := s.ReceiveItems(f, topic)
	if err != nil {
		return err
	}
	var diff reconcile.Difference
	if err := s.try(ctx, func() (err error) {
		diff, err = s.AnswerItems(&list)
		return err
	}); err != nil {
		return err
	}
	if len(diff.Ask) > 0 {
		defer s.releaseClaims(ctx, topic)
	}
	if err := s.sendWants(topic, diff.Ask); err != nil {
		return err
	}
	if err := s.sendUpdates(ctx, topic, diff.Send, true); err != nil {
		return err
	}
	return s.receiveUpdates(ctx, topic, answers(diff.Ask))
}

// SendItems sends a list in as many frames as it needs.
func (s *Session) SendItems(list wire.SyncItems) error {
	return s.sendAll(holder.ItemFrames(list))
}

func (s *Session) sendAll(frames []*wire.SyncFrame) error {
	for _, f := range frames {
		if err := s.Send(f); err != nil {
			return err
		}
	}
	return nil
}

// ReceiveItems reads the list of items that begins with f. The list must be sorted by owner, without duplicates. Only a partial list has
// hashes.
func (s *Session) ReceiveItems(f wire.SyncFrame, topic string) (list wire.SyncItems, err error) {
	var items []wire.Item
	partial := f.Items != nil && f.Items.Partial
	for {
		if f.Items == nil || f.Items.Topic != topic || f.Items.Partial != partial {
			return list, ErrUnexpectedFrame
		}
		if len(f.Items.Items) == 0 && f.Items.More {
			return list, fmt.Errorf("%w: empty item frame that is not the last", wire.ErrMalformed)
		}
		for _, it := range f.Items.Items {
			if len(items) > 0 && items[len(items)-1].Owner.Compare(it.Owner) >= 0 {
				return list, fmt.Errorf("%w: items out of order", wire.ErrMalformed)
			}
			items = append(items, it)
		}
		if len(items) > wire.MaxOwners {
			return list, fmt.Errorf("%w: over %d items", wire.ErrTooLarge, wire.MaxOwners)
		}
		if !f.Items.More {
			return wire.SyncItems{Topic: topic, Partial: partial, Items: items, Hashes: f.Items.Hashes}, nil
		}
		if f, err = s.Receive(); err != nil {
			return list, err
		}
	}
}

// Digests sends a digest query, and returns the items of the answer.
func (s *Session) Digests(query *wire.SyncFrame) ([]wire.Item, error) {
	if err := s.Send(query); err != nil {
		return nil, err
	}
	f, err := s.Receive()
	if err != nil {
		return nil, err
	}
	list, err := s.ReceiveItems(f, query.Wants.Topic)
	return list.Items, err
}

// answerDigests answers a digest query. It confirms a write only once that is on disk.
func (s *Session) answerDigests(ctx context.Context, query *wire.SyncWants) error {
	list := wire.SyncItems{Topic: query.Topic}
	var unstored bool
	if err := s.try(ctx, func() (err error) {
		list.Items, unstored, err = s.AnswerDigests(query)
		return err
	}); err != nil {
		return err
	}
	switch {
	case unstored:
		if s.node.Store(ctx) != nil {
			list.Items = nil
		}
	case s.Handover:
		if err := s.node.Store(ctx); err != nil {
			return err
		}
	}
	return s.SendItems(list)
}
