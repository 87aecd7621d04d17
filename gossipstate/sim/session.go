package sim

import (
	"errors"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file moves the frames of a sync stream. holder.Sync decides what they say, and shows their order.

// session is one end of a sync stream.
type session struct {
	*holder.Sync
	p      *process
	link   *link
	stream *stream
	heard  time.Time // when its last frame came

	expect func(*wire.SyncFrame) // handles the next frame
	done   func(ok bool)         // runs once, at the end
}

func (p *process) newSession(l *link) *session {
	s := &session{Sync: p.NewSync(l.Owner), p: p, link: l, heard: p.s.now()}
	p.sessions = append(p.sessions, s)
	l.sessions++
	return s
}

// openSession opens a stream on which topics can be reconciled, and calls run after the hellos.
func (p *process) openSession(l *link, topics []string, run func(*session), done func(s *holder.Sync, ok bool)) {
	s := p.newSession(l)
	s.done = func(ok bool) { done(s.Sync, ok) }
	s.stream = l.open(s, (*process).serveSync)
	p.node.Syncs++
	s.expect = func(f *wire.SyncFrame) {
		s.TakeHello(f.Hello)
		run(s)
	}
	s.send(&wire.SyncFrame{Hello: s.Hello(topics)})
}

// serveSync accepts an inbound stream. It returns nil if the stream is refused.
func (p *process) serveSync(st *stream) receiver {
	l := st.linkOf(p)
	if !p.has(l) || !p.Syncs.Serve(p.View(p.s.now()), l.Peer, false) {
		p.node.SyncsRefused++
		return nil
	}
	s := p.newSession(l)
	s.stream, s.expect = st, s.answer
	s.done = func(ok bool) {
		if ok {
			s.Served()
		}
		if p.Syncs.ServeDone(l.Peer, false) {
			p.s.after(0, p, p.dueSyncs)
		}
	}
	return s
}

// linkOf is p's link to the other side.
func (st *stream) linkOf(p *process) *link { return st.conn.links[st.conn.edge.side(p.node)] }

func (s *session) send(frames ...*wire.SyncFrame) {
	for _, f := range frames {
		s.p.node.SyncFrames++
		s.p.node.SyncBytes += uint64(s.stream.send(s.link.side, f, len(wire.MarshalSyncFrame(f))))
	}
}

// receive implements receiver.
func (s *session) receive(frame any) {
	s.heard = s.p.s.now()
	switch f := frame.(type) {
	case piece:
		f.flow.Last = s.heard
		s.failed(s.Flowed(f.topic, false, f.flow))
	case *wire.SyncFrame:
		s.expect(f)
	}
}

// finish closes or resets the stream.
func (s *session) finish(ok bool) {
	if ok {
		s.stream.close(s.link.side)
	} else {
		s.stream.reset(s.link.side)
	}
	s.ended(ok)
}

func (s *session) succeed() { s.finish(true) }

func (s *session) isOpen() bool { return slices.Contains(s.p.sessions, s) }

// ended implements receiver.
func (s *session) ended(clean bool) {
	if !s.isOpen() {
		return
	}
	s.p.sessions = slices.DeleteFunc(s.p.sessions, func(other *session) bool { return other == s })
	for _, topic := range s.p.node.topics() {
		s.Release(topic)
	}
	if !clean && s.Sent > 0 {
		s.ForgetSent()
	}
	s.FlowEnded()
	s.link.sessions--
	s.link.dropIdleSketches()
	s.done(clean)
}

// failed reports whether err is not nil. A fault ends the run, because no simulated node violates the protocol.
func (s *session) failed(err error) bool {
	if errors.Is(err, holder.ErrFetching) {
		s.finish(false)
	} else if err != nil {
		s.p.s.fail("node %d cannot go on syncing with node %d: %v", s.p.node.index, s.link.peer.index, err)
	}
	return err != nil
}

// timeouts breaks sessions and beat streams on which nothing came for too long.
func (p *process) timeouts(now time.Time) {
	for _, s := range slices.Clone(p.sessions) {
		if now.Sub(s.heard) > policy.SyncTimeout {
			s.finish(false)
		}
	}
	for _, l := range p.links {
		if l != nil && l.beats != nil && now.Sub(l.beats.Heard) > policy.BeatTimeout {
			l.beats.ended(false)
		}
	}
}

// syncTopics reconciles each of topics in turn, and then calls then.
func (s *session) syncTopics(topics []string, then func()) {
	if !s.isOpen() {
		return
	}
	if len(topics) == 0 {
		if !s.link.peer.follows || s.p.node.follows { // see "Syncs" in the package documentation
			s.Witnessed()
		}
		then()
		return
	}
	topic := topics[0]
	unlessTruncated := func(next func()) func() {
		return func() {
			if s.Truncated {
				then()
			} else {
				next()
			}
		}
	}
	finish := unlessTruncated(func() { s.review(topic, unlessTruncated(func() { s.syncTopics(topics[1:], then) })) })
	if equal, err := s.Agrees(topic); s.failed(err) || equal {
		finish()
		return
	}
	wants, named := s.NamedWants(topic)
	s.pull(topic, wants, unlessTruncated(func() {
		if c, err := s.Compare(topic, named); !s.failed(err) {
			s.exchange(c, finish)
		}
	}))
}

// review runs a review if the topic needs one, and then calls then.
func (s *session) review(topic string, then func()) {
	request := s.TopicDone(topic)
	if request == nil {
		then()
		return
	}
	s.expect = func(f *wire.SyncFrame) {
		if more, err := s.TakeReport(topic, f); !s.failed(err) && !more {
			s.pull(topic, s.ReviewWants(topic), func() {
				s.EndReview(topic)
				then()
			})
		}
	}
	s.send(request...)
}

// pull requests wants, applies the answers, and then calls then.
func (s *session) pull(topic string, wants []wire.Want, then func()) {
	n := min(len(wants), wire.MaxFrameItems)
	if n == 0 {
		then()
		return
	}
	s.expectUpdates(func([]wire.Want) { s.pull(topic, wants[n:], then) })
	s.send(&wire.SyncFrame{Wants: &wire.SyncWants{Topic: topic, Wants: wants[:n]}})
}

// exchange finds the copies that differ, transfers them in both directions, and then calls then.
func (s *session) exchange(c *holder.Comparison, then func()) {
	switch ask, list, err := c.Next(); {
	case s.failed(err):
	case ask != nil:
		s.expect = func(f *wire.SyncFrame) {
			if f.Hashes != nil {
				err = c.TakeHashes(f.Hashes)
			} else {
				err = c.TakeCells(f.Cells)
			}
			if !s.failed(err) {
				s.exchange(c, then)
			}
		}
		s.send(&wire.SyncFrame{Ask: ask})
	case list != nil:
		s.expectUpdates(func(wants []wire.Want) {
			s.Release(list.Topic)
			s.sendUpdates(list.Topic, wants, true, then)
		})
		s.send(holder.ItemFrames(*list)...)
	default:
		then()
	}
}

// expectUpdates applies updates until the peer is done, and then passes the peer's wants to then.
func (s *session) expectUpdates(then func([]wire.Want)) {
	var wants []wire.Want
	s.expect = func(f *wire.SyncFrame) {
		switch {
		case f.Done:
			s.FlowEnded()
			s.Truncated = s.Truncated || f.More
			then(wants)
		case f.Wants != nil:
			wants = append(wants, f.Wants.Wants...)
		case !s.p.takeUpdate(s.Sync, s.link.peer, f.Update):
			s.finish(false)
		}
	}
}

// takeUpdate verifies and applies one update, and reports whether the session may go on.
func (p *process) takeUpdate(s *holder.Sync, from *node, u *wire.SyncUpdate) bool {
	p.spend(1, len(u.Update.Entries))
	v, err := p.s.verify(p.topic[topicOf(u.Topic)], &u.Update)
	if err != nil {
		p.s.fail("node %d sent an update that does not verify: %v", from.index, err)
		return false
	}
	return s.Take(u, v, p.Established(from.id)) == nil
}

// sendUpdates answers wants, says done, and then calls then. once is as in holder.Sync.Answers.
func (s *session) sendUpdates(topic string, wants []wire.Want, once bool, then func()) {
	s.Prioritize(topic, wants)
	var all []wire.SyncUpdate
	for len(wants) > 0 {
		var updates []wire.SyncUpdate
		updates, wants = s.Answers(topic, wants, policy.MaxUpdate, once)
		all = append(all, updates...)
	}
	s.sendEach(all, &policy.Flow{Start: s.p.s.now()}, then)
}

func (s *session) sendEach(updates []wire.SyncUpdate, flow *policy.Flow, then func()) {
	for ; len(updates) > 0 && flow.Duration() < policy.TransferTurn; updates = updates[1:] {
		u := &updates[0]
		if s.IsLargeWrite(u) && !s.MaySend(u.Topic) {
			break
		}
		u.Age = u.Age.Truncate(time.Millisecond)
		s.Sent++
		f := &wire.SyncFrame{Update: u}
		if s.link.conn.edge.isLimited() {
			s.sendPieces(f, len(wire.MarshalSyncFrame(f)), flow, func() { s.sendEach(updates[1:], flow, then) })
			return
		}
		s.send(f)
	}
	s.FlowEnded()
	if len(updates) > 0 {
		s.Truncated = true
		s.ForgetSent()
	}
	s.send(&wire.SyncFrame{Done: true, More: len(updates) > 0})
	then()
}

// answer handles the initiator's next request.
func (s *session) answer(f *wire.SyncFrame) {
	switch {
	case f.Hello != nil:
		if hello, err := s.AnswerHello(f.Hello); !s.failed(err) {
			s.send(&wire.SyncFrame{Hello: hello})
		}
	case f.Ask != nil:
		if answer, err := s.AnswerAsk(f.Ask); !s.failed(err) {
			s.send(answer)
		}
	case f.Items != nil:
		s.answerItems(nil, *f.Items)
	case f.Review != nil:
		if more, err := s.TakeReport(f.Review.Topic, f); !s.failed(err) && !more {
			s.send(s.AnswerReview(f.Review.Topic)...)
		}
	case f.Wants.Digests:
		if items, _, err := s.AnswerDigests(f.Wants); !s.failed(err) {
			s.send(holder.ItemFrames(wire.SyncItems{Topic: f.Wants.Topic, Items: items})...)
		}
	default:
		s.sendUpdates(f.Wants.Topic, f.Wants.Wants, false, func() {})
	}
}

// answerItems is the responder's side of exchange. earlier holds the items of the frames before list.
func (s *session) answerItems(earlier []wire.Item, list wire.SyncItems) {
	if list.Items = append(earlier, list.Items...); list.More {
		s.expect = func(f *wire.SyncFrame) { s.answerItems(list.Items, *f.Items) }
		return
	}
	diff, err := s.AnswerItems(&list)
	if s.failed(err) {
		return
	}
	s.expectUpdates(func([]wire.Want) {
		s.Release(list.Topic)
		s.expect = s.answer
	})
	for wants := range slices.Chunk(diff.Ask, wire.MaxFrameItems) {
		s.send(&wire.SyncFrame{Wants: &wire.SyncWants{Topic: list.Topic, Wants: wants}})
	}
	s.sendUpdates(list.Topic, diff.Send, true, func() {})
}
