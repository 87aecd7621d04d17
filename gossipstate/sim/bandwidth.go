// This file models links of limited bandwidth.

package sim

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// line is one direction of a node's access link.
type line struct {
	rate int           // bytes per second; 0 is unlimited
	free time.Duration // when its queue is empty
}

// pass queues bytes at the given time, and returns when they have passed.
func (l *line) pass(at time.Duration, bytes int) time.Duration {
	if l.rate <= 0 {
		return at
	}
	l.free = max(l.free, at) + time.Duration(bytes)*time.Second/time.Duration(l.rate)
	return l.free
}

func (n *node) isLimited() bool { return n.uplink.rate > 0 || n.downlink.rate > 0 }

func (e *edge) isLimited() bool { return e.nodes[0].isLimited() || e.nodes[1].isLimited() }

// transit queues a frame at one side, and returns the time until it arrives.
func (e *edge) transit(side, bytes int) time.Duration {
	now := e.s.clock
	return max(e.nodes[side].uplink.pass(now, bytes), e.nodes[1-side].downlink.pass(now, bytes)) - now + e.delay()
}

// piece stands for some bytes of an update that is on its way.
type piece struct {
	topic string
	flow  policy.Flow
}

// sendPieces sends the remaining bytes of an update without filling the queues, as flow control does, and then calls then.
func (s *session) sendPieces(f *wire.SyncFrame, left int, flow *policy.Flow, then func()) {
	sim, side, size := s.p.s, s.link.side, min(left, policy.ProgressBytes)
	if left == 0 {
		s.p.node.SyncFrames++
		s.stream.send(side, f, 0)
		then()
		return
	}
	s.p.node.SyncBytes += uint64(s.stream.send(side, piece{f.Update.Topic, *flow}, size))
	passed := max(sim.clock, s.p.node.uplink.free, s.link.peer.downlink.free)
	sim.after(passed-sim.clock, s.p, func() {
		if s.isOpen() {
			s.heard = sim.now()
			flow.Add(size, s.heard)
			_ = s.Flowed(f.Update.Topic, true, *flow) // only a download is ever ended
			s.sendPieces(f, left-size, flow, then)
		}
	})
}
