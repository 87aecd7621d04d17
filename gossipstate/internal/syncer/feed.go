package syncer

import (
	"errors"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file holds a reader's side of the feed stream. The member keeps no state between requests: see holder.Holder.AnswerReader.

// maxFeedRounds bounds the complete answers on one topic. Each may name a further authority, or call for a snapshot.
const maxFeedRounds = 6

// GreetFeed returns the exchange in which a reader receives the member's hello.
func GreetFeed(s *holder.Sync) *Machine {
	m := &Machine{sync: s}
	m.expectHello(func() {
		s.BeginFeed(m.Hello)
		m.finish()
	})
	return m
}

// ReadFeed returns the exchange that fetches the public lists, and then the published topics.
func ReadFeed(s *holder.Sync) *Machine {
	m := &Machine{sync: s}
	readPublished := func() error {
		if err := s.CheckAuthorities(m.Items.Items); err != nil {
			return err
		}
		m.readTopics(s.UsePublicLists(), 0)
		return nil
	}
	m.fetchListed(wire.Members, func() { m.try(readPublished) })
	return m
}

// readTopics fetches and reviews the topics from the index next on.
func (m *Machine) readTopics(topics []string, next int) {
	if next == len(topics) {
		m.decide(func() {
			m.sync.FeedFetched(topics)
			m.finish()
		})
		return
	}
	readRest := func() { m.readTopics(topics, next+1) }
	m.fetchListed(topics[next], func() {
		if !m.sync.TimeLimits {
			m.review(readRest)
			return
		}
		m.decide(func() {
			m.sync.FollowTimeLimits(m.topic, m.Items.Items)
			readRest()
		})
	})
}

// fetchListed asks for the member's copies of a topic, and fetches them.
func (m *Machine) fetchListed(topic string, then func()) {
	m.topic = topic
	m.send(&wire.SyncFrame{Wants: &wire.SyncWants{Topic: topic, Digests: true}})
	m.expectItems(func() { m.fetchLacking(0, then) })
}

// fetchLacking pulls until this node has all of m.Items. rounds counts the complete answers so far.
func (m *Machine) fetchLacking(rounds int, then func()) {
	m.try(func() error {
		wants := m.sync.FeedWants(m.topic, m.Items.Items)
		if len(wants) == 0 {
			then()
			return nil
		}
		if rounds == maxFeedRounds {
			return errors.New("the member does not send the state that it lists")
		}
		m.sync.Truncated = false
		m.pull(wants, func() {
			if !m.sync.Truncated {
				rounds++
			}
			m.fetchLacking(rounds, then)
		})
		return nil
	})
}
