// This file holds the state of a beat stream with one neighbour, and the timing for dropping excess neighbours.

package liveness

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// maxUnknown bounds the number of unknown anchors requested in one frame.
const maxUnknown = 16

// Stream is this node's end of a beat stream with one neighbour. It determines the content of the next frame. The
// caller sends and receives the frames, and passes what it receives to the Table. The zero Stream is a new stream on
// which nothing has been sent. A Stream is not safe for concurrent use.
type Stream struct {
	sent     wire.Anchor // anchor of the last digest sent
	sentBeat uint32      // index of the newest own beat sent under that anchor
	unknown  []uint32    // anchor names to request
	probes   []wire.BeatProbe
	answers  []wire.BeatAnswer
	replies  []wire.Beat // beats that answer probes

	ours, theirs []uint64  // the last fingerprints sent and received
	theirTopics  int       // number of topics in the neighbour's hello
	theirAnchor  uint32    // name of the neighbour's last announced anchor
	differs      time.Time // since when the fingerprints of the two sides have differed; zero if they match
}

// Own is what a node sends about itself on all of its beat streams.
type Own struct {
	Chain  *Chain
	Beat   uint32            // index of the newest beat that is due, or 0
	Digest wire.SignedDigest // the digest that carries the anchor of Chain
}

// Frame returns the next frame for the neighbour. It contains this node's newest beat, unless that has been sent; the
// digest, before the first beat under a new anchor; the beats that t has to relay; and the requests and answers queued
// since the last frame. hello must be nil except for the first frame. The fingerprints are sent with hello, and with
// this node's beat whenever they have changed. The Stream retains the slice.
func (s *Stream) Frame(t *Table, neighbour wire.ID, own *Own, hello *wire.BeatHello, fingerprints []uint64, now time.Time) *wire.BeatFrame {
	f := &wire.BeatFrame{Hello: hello, Unknown: s.unknown, Probes: s.probes, Answers: s.answers}
	s.unknown, s.probes, s.answers = nil, nil, nil
	if anchor := own.Chain.Anchor(); s.sent != anchor {
		digest := own.Digest // a copy, so that own can stay on the stack
		f.Digest, s.sent, s.sentBeat = &digest, anchor, 0
	}
	beats := own.Beat > s.sentBeat
	if beats {
		f.Beats = append(f.Beats, own.Chain.Beat(own.Beat))
		s.sentBeat = own.Beat
	}
	if hello != nil || beats && !slices.Equal(fingerprints, s.ours) {
		f.Fingerprints, s.ours = fingerprints, fingerprints
	}
	others := t.relayTo(neighbour, now)
	replies := min(len(s.replies), wire.MaxFrameBeats-len(f.Beats)-len(others))
	others, s.replies = append(others, s.replies[:replies]...), s.replies[replies:]
	// Anyone can create a chain with the same anchor name as this node's. A neighbour that does not know that chain
	// would conclude that this node forges beats.
	hasOwnName := func(b wire.Beat) bool { return b.Anchor == s.sent.Name() }
	f.Beats = append(f.Beats, slices.DeleteFunc(others, hasOwnName)...)
	return f
}

// Waits reports whether probes or answers are queued, which should not wait for this node's next beat.
func (s *Stream) Waits() bool { return len(s.probes)+len(s.answers)+len(s.replies) > 0 }

// Lacks records that the neighbour relayed a beat under an unknown anchor. The next frame requests the digest.
func (s *Stream) Lacks(anchor uint32) {
	if len(s.unknown) < maxUnknown {
		s.unknown = append(s.unknown, anchor)
	}
}

// Lacking handles the neighbour's requests for unknown anchors. If they include the anchor of own, the next frame
// repeats the digest.
func (s *Stream) Lacking(anchors []uint32, own *Chain) {
	for _, name := range anchors {
		if name == own.Anchor().Name() {
			s.sent = wire.Anchor{}
		}
	}
}

// Announced records the anchor of the digest that the neighbour sent, which identifies the neighbour's own beats.
func (s *Stream) Announced(anchor wire.Anchor) { s.theirAnchor = anchor.Name() }

// Fingerprints returns the neighbour's fingerprints at the time that it sent f. A frame with the neighbour's own beat
// and no fingerprints means that the previous ones still apply. For a frame between beats the result is nil.
// Fingerprints whose number differs from the number of topics in the hello are treated as absent.
func (s *Stream) Fingerprints(f *wire.BeatFrame) []uint64 {
	if f.Hello != nil {
		s.theirTopics = len(f.Hello.Topics)
	}
	switch {
	case len(f.Fingerprints) == s.theirTopics:
		s.theirs = f.Fingerprints
	case len(f.Beats) == 0 || f.Beats[0].Anchor != s.theirAnchor:
		return nil
	}
	return s.theirs
}

// Compared records whether the received fingerprints match this node's. It reports whether the two nodes should sync,
// which is the case once the fingerprints have differed for longer than a rumor takes: more than half of interval, the
// neighbour's beat interval.
func (s *Stream) Compared(agrees bool, interval time.Duration, now time.Time) (sync bool) {
	if agrees {
		s.differs = time.Time{}
	} else if s.differs.IsZero() {
		s.differs = now
	}
	return !agrees && now.Sub(s.differs) > interval/2
}

// Ask queues the probe p for the next frame. It returns false if the frame has no space for more probes.
func (s *Stream) Ask(p wire.BeatProbe) bool {
	if len(s.probes) >= wire.MaxFrameProbes {
		return false
	}
	s.probes = append(s.probes, p)
	return true
}

// AnswerBeat answers the neighbour's probe p with b, if b is newer than the beat that the neighbour knows. Otherwise
// known is false, and the caller must dial the member and pass the result to Answer. ok is false if the answer was
// dropped because too many are queued.
func (s *Stream) AnswerBeat(p *wire.BeatProbe, b *wire.Beat) (known, ok bool) {
	if b == nil || b.Anchor != p.Anchor || b.Index <= p.Index {
		return false, true
	}
	if ok = s.canAnswer(); ok {
		s.replies = append(s.replies, *b)
	}
	return true, ok
}

// Answer queues the answer to the neighbour's probe of owner. It returns false if the answer was dropped because too
// many are queued.
func (s *Stream) Answer(owner wire.ID, reached bool) bool {
	queued := s.canAnswer()
	if queued {
		s.answers = append(s.answers, wire.BeatAnswer{Owner: owner, Reached: reached})
	}
	return queued
}

func (s *Stream) canAnswer() bool { return len(s.answers)+len(s.replies) < wire.MaxFrameProbes }

// Answers records a neighbour's answers to the probes that Probes returned. Unrequested answers are ignored.
func (t *Table) Answers(neighbour wire.ID, answers []wire.BeatAnswer, now time.Time) (all []Transition) {
	for i := range answers {
		answer := Unreachable
		if answers[i].Reached {
			answer = Reached
		}
		all = append(all, t.Probed(answers[i].Owner, neighbour, answer, now)...)
	}
	return all
}

// Each delay is multiplied by a random factor between 1 and 2.
const (
	// sparePause is the delay before a node with several excess neighbours drops one.
	sparePause = 3 * time.Second
	// lastSparePause is the delay before a node drops its only excess neighbour. The dropped peer may have to find a
	// replacement, so the excess moves through the network until it meets another, and each move costs as much as
	// several seconds of a neighbour's traffic. If the neighbour targets of all nodes add up to an odd number, one
	// excess may move forever.
	lastSparePause = 15 * time.Second
)

// An inbound neighbour is one that opened the beat stream. A node keeps its oldest inbound neighbours, up to its
// neighbour target, so that later peers cannot displace them. It may drop the others.
const (
	// GuestStay is the minimum time for which an inbound neighbour is kept. By then it knows other peers to try
	// (guess).
	GuestStay = time.Minute
	// GuestReturn is how long the slot of a dropped inbound neighbour stays reserved. The peer tries others first, so
	// if it returns for the slot it has no alternative, and is kept.
	GuestReturn = 10 * time.Second
)

// Surplus is the excess-neighbour timer: it decides when a node drops a neighbour that it does not need. Every joining
// node opens as many beat streams as it wants. Without dropping, the older nodes would end up with twice their target
// and have no capacity for the last nodes to join. The zero value is ready to use. A Surplus is not safe for concurrent
// use.
type Surplus struct {
	since   time.Time // when the excess began; zero if there is none
	stretch float64   // random factor of the delay, 1 to 2
}

// Due reports whether to drop a neighbour now. spare is the number of neighbours above the target.
func (s *Surplus) Due(spare int, now time.Time, rng *rand.Rand) bool {
	pause := sparePause
	if spare == 1 {
		pause = lastSparePause
	}
	switch {
	case spare <= 0:
		*s = Surplus{}
	case s.since.IsZero():
		*s = Surplus{since: now, stretch: 1 + rng.Float64()}
	case now.Sub(s.since).Seconds() >= s.stretch*pause.Seconds():
		*s = Surplus{}
		return true
	}
	return false
}
