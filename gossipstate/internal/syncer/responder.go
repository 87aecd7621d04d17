package syncer

import (
	"fmt"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file holds the responder's side of a sync stream.

// MaxRequests limits the requests of one session. Each topic needs five: staged updates, the list of hashes, the items, a review
// and its pull. Requests for cells are not counted, because a reconcile.View limits them.
const MaxRequests = 5 * wire.MaxTopics

// AnswerHello returns the responder's exchange of hellos.
func AnswerHello(s *holder.Sync) *Machine {
	m := &Machine{sync: s}
	answer := func() error {
		ours, err := s.AnswerHello(m.Hello)
		if err != nil {
			return err
		}
		ours.Paced = m.Hello.Paced
		m.send(&wire.SyncFrame{Hello: ours})
		m.finish()
		return nil
	}
	m.expectHello(func() { m.try(answer) })
	return m
}

// Topics tells a responder which topics its node serves. Its methods are called without the Holder.
type Topics interface {
	// Topics returns the topics that the node is on, with members first.
	Topics() []string
	// HasLeft reports whether the node has left a topic.
	HasLeft(topic string) bool
}

// responder is the state of Serve.
type responder struct {
	Machine
	node        Topics
	storesFirst bool
	requests    int
}

// Serve returns the exchange that answers requests until the initiator closes the stream. If storesFirst is set, the node stores
// its copies before it reports any digests.
func Serve(s *holder.Sync, node Topics, storesFirst bool) *Machine {
	m := &responder{sync: s, node: node, storesFirst: storesFirst}
	m.awaitRequest()
	return &m.Machine
}

func (m *responder) awaitRequest() {
	m.Items = wire.SyncItems{} // a stream may stay open for long
	if m.requests >= MaxRequests {
		m.try(func() error { return fmt.Errorf("%w: over %d requests", wire.ErrTooLarge, MaxRequests) })
		return
	}
	m.expect(m.answer)
	m.onClose = func() { m.decide(m.complete) }
}

func (m *responder) complete() {
	m.sync.Served()
	m.finish()
}

// requestedTopic returns the topic of a request, or "" if f is none.
func requestedTopic(f *wire.SyncFrame) string {
	switch {
	case f.Ask != nil:
		return f.Ask.Topic
	case f.Items != nil:
		return f.Items.Topic
	case f.Review != nil:
		return f.Review.Topic
	case f.Wants != nil:
		return f.Wants.Topic
	}
	return ""
}

// answer takes the first frame of a request.
func (m *responder) answer(f *wire.SyncFrame) error {
	m.topic = requestedTopic(f)
	if !slices.Contains(m.node.Topics(), m.topic) {
		if m.node.HasLeft(m.topic) {
			return holder.ErrTopicLeft // not a fault: the peer may not know yet
		}
		return ErrUnexpectedFrame
	}
	if f.Ask != nil {
		m.try(func() error { return m.answerAsk(f.Ask) })
		return nil
	}
	m.requests++
	switch {
	case f.Items != nil:
		m.expectItems(func() { m.try(m.answerItems) })
		return m.Receive(f)
	case f.Review != nil:
		m.expectReport(m.answerReview)
		return m.Receive(f)
	case f.Wants.Digests:
		m.try(func() error { return m.answerDigests(f.Wants) })
	default:
		m.sendUpdates(upload{wants: f.Wants.Wants, then: m.awaitRequest})
	}
	return CheckWants(f.Wants.Wants)
}

func (m *responder) answerAsk(ask *wire.SyncAsk) error {
	answer, err := m.sync.AnswerAsk(ask)
	if err != nil {
		return err
	}
	if answer.Hashes != nil {
		m.requests++
	}
	m.send(answer)
	m.awaitRequest()
	return nil
}

// answerItems sends this node's wants and the updates that the initiator lacks, and then receives the initiator's.
func (m *responder) answerItems() error {
	diff, err := m.sync.AnswerItems(&m.Items)
	if err != nil {
		return err
	}
	m.claims = len(diff.Ask) > 0
	for wants := range slices.Chunk(diff.Ask, wire.MaxFrameItems) {
		m.sendWants(wants)
	}
	receive := func() { m.receiveUpdates(download{asked: diff.Ask, then: func() { m.release(m.awaitRequest) }}) }
	m.sendUpdates(upload{wants: diff.Send, once: true, then: receive})
	return nil
}

func (m *responder) answerReview() {
	m.send(m.sync.AnswerReview(m.topic)...)
	m.awaitRequest()
}

// answerDigests answers a query for digests. It confirms a write only once that is on disk.
func (m *responder) answerDigests(query *wire.SyncWants) error {
	items, unstored, err := m.sync.AnswerDigests(query)
	if err != nil {
		return err
	}
	disputes := len(query.Wants) == 0 && m.sync.Disputes(m.topic)
	answer := func(items []wire.Item) {
		m.send(policy.ItemFrames(wire.SyncItems{Topic: m.topic, Items: items, Partial: disputes})...)
		m.awaitRequest()
	}
	if !unstored && !m.storesFirst {
		answer(items)
		return nil
	}
	m.step = Store
	m.onStored = func(err error) error {
		switch {
		case err == nil:
			answer(items)
		case unstored:
			answer(nil) // the writer asks again
		default:
			return err
		}
		return nil
	}
	return nil
}
