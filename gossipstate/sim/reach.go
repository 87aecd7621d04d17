// This file models direct dials and TCP probes, and handles the loss of a neighbour.

package sim

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// dialSends is when the first packet of a handshake is sent: QUIC's probe time-out before a round trip was measured, doubling.
var dialSends = [...]time.Duration{0, 300 * time.Millisecond, 900 * time.Millisecond}

// dial finds out what became of a member; false when too many are dialled already: then q is not told.
func (p *process) dial(q liveness.Inquiry, now time.Time) bool {
	proof, _ := p.live.Proof(q.Owner)
	q.Generation = proof.Generation
	begin, ok := p.dials.Ask(q, now)
	if begin {
		p.node.Dials++
		p.reach(p.s.byID[q.Owner], func(answer liveness.Answer) { p.dials.Ended(q.Owner, answer, p.s.now()) })
	}
	return ok
}

// reach tells what handshakes at all addresses of to show: its process answers, the host does without it, or nobody.
func (p *process) reach(to *node, tell func(answer liveness.Answer)) {
	s, told := p.s, false
	after := func(d time.Duration, answer liveness.Answer) {
		s.after(d, p, func() {
			if !told {
				told = true
				tell(answer)
			}
		})
	}
	after(liveness.DialTimeout, liveness.Unreachable)
	for i, sent := range dialSends {
		there, back, came := s.trip(i > 0)
		if !came {
			continue
		}
		s.after(sent+there, nil, func() {
			switch {
			case told || s.separated(p.node, to) || to.host == hostGone:
			case to.proc != nil:
				s.after(0, to.proc, func() { after(back, liveness.Reached) }) // once it is not frozen
			case to.host == hostAnothers:
				after(back, liveness.Unreachable)
			default:
				after(back+2*(there+back)+policy.RefusedGrace, liveness.PortRefused)
			}
		})
	}
}

// trip is how long a packet takes there and its answer back, between nodes that need not be linked, and whether neither is lost.
func (s *Sim) trip(again bool) (there, back time.Duration, came bool) {
	lost := s.lost(again)
	lost = s.lost(again) || lost
	return s.delay(), s.delay(), !lost
}

// delay is the time that one packet takes between nodes that need not be linked.
func (s *Sim) delay() time.Duration {
	return s.cfg.Latency/2 + s.within(s.cfg.Latency) + s.within(s.cfg.Jitter)
}

// knockLate looks after neighbours whose beat is overdue: a process that was killed leaves no sign on QUIC, but its TCP port
// refuses. A frozen one is let alone: its kernel answers.
func (p *process) knockLate(now time.Time) {
	for _, l := range p.links {
		if l == nil || l.beats == nil || now.Sub(l.beats.Heard) < l.beats.Interval*5/4 || now.Sub(l.knocked) < 2*l.beats.Interval {
			continue
		}
		l.knocked = now
		s, beats := p.s, l.beats
		there, back, came := s.trip(false)
		s.after(there, nil, func() {
			if came && !s.separated(p.node, l.peer) && l.peer.proc == nil && l.peer.host == hostUp {
				s.after(back, p, func() { p.refused(l, beats) })
			}
		})
	}
}

// refused ends beats, which are late, unless another stream has taken their place: of a process that began since.
func (p *process) refused(l *link, beats *beatLink) {
	if l.beats == beats {
		p.endBeats(l, liveness.RedialRefused) // the connection has not noticed yet
	}
}

// neighbourLost tells the failure detector that beats can run no more, and finds out why: still connected, the neighbour has
// only given up the stream.
func (p *process) neighbourLost(l *link) {
	if l.beats == nil {
		return
	}
	l.BeatsLost(p.s.now())
	p.endBeats(l, liveness.ConnectionLost)
	if !p.has(l) {
		p.redial(l)
		return
	}
	p.s.after(policy.ProbeSettle, p, func() { // a stream may break a moment before its connection
		if p.has(l) {
			p.probed(l, liveness.Released)
		} else {
			p.redial(l)
		}
	})
}

// endBeats gives the beat stream up. why is what a redial showed, ConnectionLost while that is not known.
func (p *process) endBeats(l *link, why liveness.Loss) {
	b := l.beats
	l.beats = nil
	p.neighbours.Ended(p.view(), l.Peer)
	p.unsketch(l)
	b.stream.reset(l.side)
	p.transitions(p.live.NeighbourDown(l.Owner, liveness.ConnectionLost, p.s.now()))
	if why != liveness.ConnectionLost {
		p.transitions(p.live.NeighbourDown(l.Owner, why, p.s.now()))
	}
}

// redial finds out what became of a neighbour. When there are too many dials its silence will show it.
func (p *process) redial(l *link) {
	now := p.s.now()
	p.dial(liveness.Inquiry{Owner: l.Owner, Until: now.Add(2 * liveness.DialTimeout), Tell: func(answer liveness.Answer, _ time.Time) {
		p.probed(l, answer.Loss())
	}}, now)
}

// probed tells the failure detector what became of a neighbour that was lost, unless it is back.
func (p *process) probed(l *link, verdict liveness.Loss) {
	if current := p.linkTo(l.Owner); current == nil || current.beats == nil {
		p.transitions(p.live.NeighbourDown(l.Owner, verdict, p.s.now()))
	}
}

// linkTo is the link to owner, nil when it is not connected.
func (p *process) linkTo(owner wire.ID) *link {
	for _, l := range p.links {
		if l != nil && l.Owner == owner {
			return l
		}
	}
	return nil
}
