package syncer

import (
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file holds the exchanges that the initiator of a sync stream begins.

// Greet returns the initiator's exchange of hellos.
func Greet(s *holder.Sync, ours *wire.SyncHello) *Machine {
	m := &Machine{sync: s}
	m.send(&wire.SyncFrame{Hello: ours})
	take := func() {
		s.TakeHello(m.Hello)
		m.finish()
	}
	m.expectHello(func() { m.decide(take) })
	return m
}

// ReceiveItems returns the exchange that follows a query for digests. Machine.Items gets the answer. It does not use a Holder.
func ReceiveItems(topic string) *Machine {
	m := &Machine{topic: topic}
	m.expectItems(m.finish)
	return m
}

// fullSync is the state of SyncAll.
type fullSync struct {
	Machine
	topics       []string // that have yet to begin
	peerIsMember func() bool
	comparison   *holder.Comparison
}

// SyncAll returns the exchange that reconciles those of topics that both hellos name. The topic members must come first, because
// the others accept only owners that it holds. The exchange ends early after a truncated transfer.
func SyncAll(s *holder.Sync, topics []string, peerIsMember func() bool) *Machine {
	m := &fullSync{sync: s, topics: topics, peerIsMember: peerIsMember}
	m.nextTopic()
	return &m.Machine
}

func (m *fullSync) nextTopic() {
	if len(m.topics) == 0 {
		m.decide(m.complete)
		return
	}
	m.topic, m.topics = m.topics[0], m.topics[1:]
	m.try(m.beginTopic)
}

func (m *fullSync) complete() {
	if m.peerIsMember() {
		m.sync.NoteCaughtUp()
	}
	m.finish()
}

// unlessTruncated returns a function that enters the next state, or ends a truncated sync.
func (m *fullSync) unlessTruncated(then func()) func() {
	return func() {
		if m.sync.Truncated {
			m.finish()
		} else {
			then()
		}
	}
}

func (m *fullSync) beginTopic() error {
	equal, err := m.sync.Agrees(m.topic)
	if err != nil {
		return err
	}
	if equal {
		m.endTopic()
		return nil
	}
	wants, named := m.sync.NamedWants(m.topic)
	compare := func() (err error) {
		if m.comparison, err = m.sync.Compare(m.topic, named); err != nil {
			return err
		}
		return m.nextRequest()
	}
	m.pull(wants, m.unlessTruncated(func() { m.try(compare) }))
	return nil
}

// nextRequest continues the search for the copies that differ, or begins their transfer.
func (m *fullSync) nextRequest() error {
	ask, list, err := m.comparison.Next()
	switch {
	case err != nil:
		return err
	case ask != nil:
		m.send(&wire.SyncFrame{Ask: ask})
		m.expect(m.takeAnswer)
	case list != nil:
		m.claims = !list.Partial
		m.send(policy.ItemFrames(*list)...)
		m.receiveUpdates(download{anyOwner: true, wants: true, then: m.answerWants})
	default:
		m.endTopic()
	}
	return nil
}

func (m *fullSync) takeAnswer(f *wire.SyncFrame) error {
	if f.Hashes == nil {
		m.try(m.nextRequest)
		return m.comparison.TakeCells(f.Cells)
	}
	m.try(func() error {
		if err := m.comparison.TakeHashes(f.Hashes); err != nil {
			return err
		}
		return m.nextRequest()
	})
	return nil
}

func (m *fullSync) answerWants() {
	m.sendUpdates(upload{wants: m.Wants, once: true, then: func() { m.release(m.unlessTruncated(m.endTopic)) }})
}

func (m *fullSync) endTopic() { m.review(m.unlessTruncated(m.nextTopic)) }

// review ends the sync of a topic, with a review if the topic needs one.
func (m *Machine) review(then func()) {
	end := func() {
		m.sync.EndReview(m.topic)
		then()
	}
	fetchRest := func() { m.pull(m.sync.ReviewWants(m.topic), func() { m.decide(end) }) }
	m.decide(func() {
		request := m.sync.TopicDone(m.topic)
		if request == nil {
			then()
			return
		}
		m.send(request...)
		m.expectReport(fetchRest)
	})
}
