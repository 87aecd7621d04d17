// This file opens, admits and ends beat streams.

package membership

import (
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// reopenDelay lets the end of a stream reach the neighbour before its replacement does.
const reopenDelay = 100 * time.Millisecond

// bridgeAfter is the number of background periods after which a member's beats are taken not to be relayed. Each beat
// reaches 94 % of the nodes, and suspicion begins after about twelve periods.
const bridgeAfter = 6

// Link is the driver's side of a Stream. Its methods are called only for topics that the node holds.
type Link interface {
	// Fingerprint returns this node's fingerprint of topic under the key of the link.
	Fingerprint(topic string) uint64
	// Pushing reports whether changes of topic are being pushed, so that its fingerprints are expected to differ.
	Pushing(topic string, now time.Time) bool
	// Omits reports whether the neighbour is known not to hold topic.
	Omits(topic string) bool
}

// Stream is a beat stream with one neighbour. The driver sets the first group of fields, and only reads the others.
type Stream struct {
	Peer      *policy.Peer
	Link      Link
	Salt      wire.Salt // this node's half of the link key
	Resets    bool      // the connection ends when the neighbour's process does, as with TCP, so its port needs no probes
	PortKnown bool      // see Ready.FindPort

	policy.BeatStream
	OurTopics   []string // in the order of this node's fingerprints
	TheirTopics []string // in the order of the neighbour's fingerprints; nil before its hello
	EqualTopics []string // those whose fingerprints the latest frame has shown to be equal

	talk     liveness.Stream
	due      time.Time     // of the next beat that the neighbour has not been sent; zero before the first frame
	answered bool          // this node's next beat waits for the neighbour's: see answerBeat
	sending  bool          // the driver has been asked for a frame, and has not taken it yet
	frames   *rate.Limiter // limits the neighbour's frames
	extra    *rate.Limiter // limits this node's frames between beats

	findPortAt time.Time
	portProbed time.Time
	lostAt     time.Time
}

func (s *Stream) ended() bool { return s.Peer.Stream != &s.BeatStream }

// stream returns the running stream with owner, or nil.
func (e *Engine) stream(owner wire.ID) *Stream {
	if i := slices.IndexFunc(e.streams, func(s *Stream) bool { return s.Peer.Owner == owner }); i >= 0 {
		return e.streams[i]
	}
	return nil
}

// maintainStreams opens missing streams, and drops those that are in excess or whose hello named other topics than the node now holds.
func (e *Engine) maintainStreams(now time.Time) {
	v := e.node.View(now)
	e.open(v)
	if p := e.neighbours.Excess(v); p != nil {
		e.end(e.stream(p.Owner), liveness.Released, now)
	}
	if now.Before(e.nextReopen) {
		return
	}
	e.nextReopen = now.Add(policy.MaintainEvery)
	e.bridge(v)
	for _, s := range e.streams {
		if !slices.Equal(s.OurTopics, e.node.Topics()) && !s.Late(now) { // a late neighbour must stay monitored
			e.end(s, liveness.Released, now)
			s.Peer.BeatsAt = now.Add(reopenDelay)
			return // one at a time, so that the others keep monitoring this node
		}
	}
}

func (e *Engine) open(v policy.View) {
	if e.me.Beating() {
		for _, p := range e.neighbours.Open(v) {
			e.ready.Open = append(e.ready.Open, p.Owner)
		}
	}
}

// bridge opens a stream to a connected member whose beats no neighbour relays. After a partition, the nodes of each side
// can have enough neighbours among themselves, and then no beat would cross.
func (e *Engine) bridge(v policy.View) {
	if !e.me.Beating() {
		return
	}
	unheard := func(owner wire.ID) bool {
		return e.table.Status(owner) == liveness.Alive && v.Now.Sub(e.table.Heard(owner)) > bridgeAfter*e.table.Period()
	}
	if p := e.neighbours.Bridge(v, unheard); p != nil {
		e.ready.Open = append(e.ready.Open, p.Owner)
	}
}

// Opened records that an attempt from Ready.Open has ended, successfully or not.
func (e *Engine) Opened() { e.neighbours.Opened() }

// Admit reports whether s becomes the beat stream of its peer, replacing any other. If not, the driver must reset it.
func (e *Engine) Admit(s *Stream, outbound bool, now time.Time) bool {
	if !e.me.Beating() || !e.neighbours.Admits(e.node.View(now), s.Peer, outbound) {
		return false
	}
	if old := e.stream(s.Peer.Owner); old != nil {
		e.close(old)
	}
	s.Peer.StartBeats(&s.BeatStream, outbound, e.me.Interval, now)
	s.OurTopics, s.findPortAt = e.node.Topics(), now.Add(findPortDelay)
	s.frames, s.extra = rate.NewLimiter(policy.FrameRate, policy.FrameBurst), rate.NewLimiter(policy.ExtraRate, policy.ExtraBurst)
	e.streams = append(e.streams, s)
	e.send(s)
	return true
}

// Lost records that s has broken, and finds out why. It does nothing if the engine has already ended or replaced s.
func (e *Engine) Lost(s *Stream, now time.Time) {
	if s.ended() {
		return
	}
	s.Peer.BeatsLost(now)
	e.end(s, liveness.ConnectionLost, now)
	s.lostAt, e.settling = now, append(e.settling, s)
	e.settle(now)
}

// settle dials the lost neighbours whose connection has ended. One that stays connected for ProbeSettle has only closed its stream.
func (e *Engine) settle(now time.Time) {
	e.settling = slices.DeleteFunc(e.settling, func(s *Stream) bool {
		q := dialRequest{Dial: Dial{s.Peer.Owner, s}, redial: true}
		switch {
		case !e.node.Connected(q.Owner):
			if !e.dial(q, now.Add(2*liveness.DialTimeout), now) {
				e.count(CountProbe, "busy") // a failure is then detected by the neighbour's silence
			}
		case now.Sub(s.lostAt) >= policy.ProbeSettle:
			e.results = append(e.results, dialResult{q, liveness.Reached})
		default:
			return false
		}
		return true
	})
}

// end ends s. why is Released or ConnectionLost, neither of which changes a status.
func (e *Engine) end(s *Stream, why liveness.Loss, now time.Time) {
	e.neighbours.Ended(e.node.View(now), s.Peer)
	e.close(s)
	e.table.NeighbourDown(s.Peer.Owner, why, now)
}

func (e *Engine) close(s *Stream) {
	e.streams = slices.DeleteFunc(e.streams, func(other *Stream) bool { return other == s })
	e.ready.Close, e.dirty = append(e.ready.Close, s), true
}
