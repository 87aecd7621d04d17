// This file models direct dials and TCP probes.

package sim

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

// dialSends is when the first packet of a handshake is sent: QUIC's probe time-out before a round trip was measured, doubling.
var dialSends = [...]time.Duration{0, 300 * time.Millisecond, 900 * time.Millisecond}

// reach simulates handshakes at all addresses of the node to, and passes the result to tell: its process answers, only
// its host answers, or nothing does.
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
			case told || s.separated(p.node, to) || to.host == hostGone || (to.proc != nil && !to.proc.admits(p.node)):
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

// probePort connects to a neighbour's TCP port. The kernel of a frozen process accepts the connection.
func (p *process) probePort(b *beatLink) {
	s, peer := p.s, b.link.peer
	there, back, came := s.trip(false)
	s.after(there, nil, func() {
		if came && !s.separated(p.node, peer) && peer.proc == nil && peer.host == hostUp {
			s.after(back, p, func() { p.Transitions(p.Engine.PortRefused(&b.Stream, s.now())) })
		}
	})
}
