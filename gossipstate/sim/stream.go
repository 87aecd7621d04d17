// This file models ordered streams with retransmission.

package sim

import (
	"slices"
	"time"
)

// stream is an ordered stream of frames over a connection. A lost frame is retransmitted, and delays the later ones.
type stream struct {
	conn   *conn
	accept func(*process, *stream) receiver // called at the accepting side on the first frame; returns nil to refuse
	ends   [2]end
}

// end is one side of a stream.
type end struct {
	receiver receiver // nil before the stream is open, and after it is closed
	closed   bool     // this side expects no more frames
	over     bool     // the stream has ended at this side, in both directions
	sending
}

// receiver handles the frames that arrive at one end of a stream.
type receiver interface {
	receive(frame any)
	// ended is called when the other side has closed the stream after its last frame (clean), or the stream has broken.
	ended(clean bool)
}

// sending is the state of the outgoing direction at one end of a stream.
type sending struct {
	waiting []packet
	tries   int           // losses of the first waiting packet; if above 0, a retransmission timer is running
	last    time.Duration // arrival time of the previous packet
}

type packet struct {
	frame any // a frame of type closing ends the stream
	size  int // bytes
}

type closing struct{}

const (
	retryMin = 25 * time.Millisecond // added to three latencies, which gives QUIC's PTO for a steady round trip
	retryMax = 3 * time.Second       // guess
	streamed = 2                     // bytes of each frame's length prefix
)

// open opens a stream over l. The other side accepts it when the first frame arrives.
func (l *link) open(r receiver, accept func(*process, *stream) receiver) *stream {
	st := &stream{conn: l.conn, accept: accept}
	st.ends[l.side].receiver = r
	l.conn.streams = append(l.conn.streams, st)
	return st
}

// send sends frame from one side and returns its size on the stream.
func (st *stream) send(side int, frame any, size int) int {
	e := &st.ends[side]
	if e.over {
		return 0
	}
	e.waiting = append(e.waiting, packet{frame, size + streamed})
	if e.tries == 0 {
		st.pump(side)
	}
	return size + streamed
}

// pump sends the packets that wait at side, until one is lost.
func (st *stream) pump(side int) {
	s, e := st.conn.edge.s, &st.ends[side]
	for len(e.waiting) > 0 {
		if s.chance(s.cfg.Break) || s.breaks != nil && s.breaks(st, side) {
			st.ended(side, false)
			st.resetFrom(side)
			return
		}
		if s.lost(e.tries > 0) || s.separated(st.conn.edge.nodes[0], st.conn.edge.nodes[1]) {
			pause := min(retryMax, (3*st.conn.edge.latency+retryMin)<<min(e.tries, 16))
			e.tries++
			s.after(pause, st.conn.procs[side], func() {
				if !e.over {
					st.pump(side)
				}
			})
			return
		}
		p := e.waiting[0]
		e.waiting = e.waiting[1:]
		e.tries = 0
		e.last = max(e.last+1, s.clock+st.conn.edge.transit(side, p.size))
		s.note(uint64(p.size))
		s.after(e.last-s.clock, st.conn.procs[1-side], func() { st.arrived(1-side, p) })
	}
	e.waiting = nil
}

// lost reports whether a packet is lost. A retransmission (again) is sent twice, as in quic-go, so both copies must be
// lost. See RFC 9002, section 6.2.4.
func (s *Sim) lost(again bool) bool {
	first := s.chance(s.cfg.Loss)
	return first && (!again || s.chance(s.cfg.Loss))
}

// arrived hands a frame to the end at side.
func (st *stream) arrived(side int, p packet) {
	e := &st.ends[side]
	if e.over || !st.conn.up[side] {
		return
	}
	if _, last := p.frame.(closing); last {
		st.ended(side, true)
		return
	}
	if e.closed {
		return
	}
	if e.receiver == nil {
		if e.receiver = st.accept(st.conn.procs[side], st); e.receiver == nil {
			st.reset(side)
			return
		}
	}
	e.receiver.receive(p.frame)
}

// close closes the stream at side, which expects no more frames. The other side sees the close after all earlier
// frames.
func (st *stream) close(side int) {
	st.send(side, closing{}, 0)
	st.ends[side].receiver, st.ends[side].closed = nil, true
}

// reset breaks the stream at side without notifying its receiver, and at the other side as soon as possible.
func (st *stream) reset(side int) {
	if !st.ends[side].over {
		st.ends[side].receiver = nil
		st.ended(side, false)
		st.resetFrom(side)
	}
}

func (st *stream) resetFrom(side int) {
	s := st.conn.edge.s
	if !s.separated(st.conn.edge.nodes[0], st.conn.edge.nodes[1]) {
		s.after(st.conn.edge.delay(), st.conn.procs[1-side], func() { st.ended(1-side, false) })
	}
}

// ended ends the stream at side, and notifies its receiver.
func (st *stream) ended(side int, clean bool) {
	e := &st.ends[side]
	if e.over {
		return
	}
	e.over, e.waiting = true, nil
	if r := e.receiver; r != nil {
		e.receiver = nil
		r.ended(clean)
	}
	if other := &st.ends[1-side]; other.over || clean {
		st.conn.streams = slices.DeleteFunc(st.conn.streams, func(x *stream) bool { return x == st })
	}
}
