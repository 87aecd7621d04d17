package sim

import (
	"errors"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/syncer"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// This file moves the frames of a sync stream. Package syncer decides their order.

// session is one end of a sync stream.
type session struct {
	*holder.Sync
	p      *process
	link   *link
	stream *stream
	heard  time.Time // when its last frame came

	machine *syncer.Machine // the exchange in progress
	then    func()          // follows its end
	done    func(ok bool)   // runs once, at the end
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
	s.run(syncer.Greet(s.Sync, s.Hello(topics)), func() { run(s) })
}

// serveSync accepts an inbound stream. It returns nil if the stream is refused.
func (p *process) serveSync(st *stream) receiver {
	l := st.linkOf(p)
	if !p.has(l) || !p.Syncs.Serve(p.PolicyView(p.s.now()), l.Peer, false) {
		p.node.SyncsRefused++
		return nil
	}
	s := p.newSession(l)
	s.stream = st
	s.done = func(bool) {
		if p.Syncs.ServeDone(l.Peer, false) {
			p.s.after(0, p, p.dueSyncs)
		}
	}
	s.run(syncer.AnswerHello(s.Sync), func() { s.run(syncer.Serve(s.Sync, driver{p}, false), func() {}) })
	return s
}

// linkOf returns p's link to the other side of the stream.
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
		switch {
		case s.failed(s.machine.Receive(f)):
		case f.Update != nil && !s.p.takeUpdate(s.Sync, s.link.peer, f.Update):
			s.finish(false)
		case f.Done:
			s.FlowEnded()
			s.advance()
		default:
			s.advance()
		}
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
	if clean && s.machine.Closed() {
		s.advance()
	}
	s.p.sessions = slices.DeleteFunc(s.p.sessions, func(other *session) bool { return other == s })
	s.machine.Release()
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
	if errors.Is(err, holder.ErrFetching) || errors.Is(err, holder.ErrTopicLeft) {
		s.finish(false)
	} else if err != nil {
		s.p.s.fail("node %d cannot go on syncing with node %d: %v", s.p.node.index, s.link.peer.index, err)
	}
	return err != nil
}

// timeouts aborts the sessions and beat streams that have received nothing for too long.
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

// run begins an exchange, and calls then at its end.
func (s *session) run(m *syncer.Machine, then func()) {
	s.machine, s.then = m, then
	s.advance()
}

// advance takes the steps of the exchange, until it waits for the network or has ended.
func (s *session) advance() {
	for s.isOpen() {
		frames, step := s.machine.Next()
		s.send(frames...)
		var err error
		switch step {
		case syncer.Decide:
			err = s.machine.Decide()
		case syncer.Store: // no simulated node waits for confirmations
			err = errors.ErrUnsupported
		case syncer.SendUpdates:
			s.sendEach(allUpdates(s.machine), &policy.Flow{Start: s.p.s.now()})
			return
		case syncer.Finished:
			s.then()
			return
		default:
			return
		}
		if s.failed(err) {
			return
		}
	}
}

// syncAll reconciles all topics, and then calls then.
func (s *session) syncAll(then func()) {
	isMember := func() bool { return !s.link.peer.follows || s.p.node.follows } // see "Syncs" in the package documentation
	s.run(syncer.SyncAll(s.Sync, s.p.node.topics(), isMember), then)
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

func allUpdates(m *syncer.Machine) (all []wire.SyncUpdate) {
	for m.HasUpdates() {
		all = append(all, m.NextUpdates().Updates()...)
	}
	return all
}

// sendEach sends the remaining updates of a transfer, and then continues the exchange.
func (s *session) sendEach(updates []wire.SyncUpdate, flow *policy.Flow) {
	for ; len(updates) > 0 && flow.Duration() < policy.TransferTurn; updates = updates[1:] {
		u := &updates[0]
		if s.IsLargeWrite(u) && !s.MaySend(u.Topic) {
			break
		}
		u.Age = u.Age.Truncate(time.Millisecond)
		s.Sent++
		f := &wire.SyncFrame{Update: u}
		if s.link.conn.edge.isLimited() {
			s.sendPieces(f, len(wire.MarshalSyncFrame(f)), flow, func() { s.sendEach(updates[1:], flow) })
			return
		}
		s.send(f)
	}
	s.FlowEnded()
	s.machine.UpdatesSent(len(updates) > 0)
	s.advance()
}
