package liveness

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// maxUnknown bounds the anchors asked for in one frame.
const maxUnknown = 16

// Stream is this node's end of a beat stream with one neighbour: what the next frame says. Who owns it sends and reads the frames,
// and gives the Table what came. The zero Stream is one on which nothing was said yet. It is not safe for concurrent use.
type Stream struct {
	sent    wire.Anchor // of the last digest that went out on it
	said    uint32      // newest own beat that did, under sent
	unknown []uint32    // anchors to ask for
	probes  []wire.BeatProbe
	answers []wire.BeatAnswer
	replies []wire.Beat // answers that are beats

	ours, theirs []uint64  // the last fingerprints that went out, and that came
	theirTopics  int       // how many its hello named
	theirAnchor  uint32    // name of the anchor that the neighbour announced last
	differs      time.Time // since when the fingerprints of the two sides are not the same; zero: they are
}

// Own is what a node says of itself on all its beat streams.
type Own struct {
	Chain  *Chain
	Beat   uint32            // the newest that is due; 0: none
	Digest wire.SignedDigest // the one that carries the anchor of Chain
}

// Frame is the next frame to the neighbour: the newest own beat, if that has not gone out, with the digest before the first one
// under its anchor; what t has to relay; and what was asked and answered since the last frame. The fingerprints go with hello,
// which is nil but in the first frame, and with the own beat when they have changed; the Stream keeps them.
func (s *Stream) Frame(t *Table, neighbour wire.ID, own *Own, hello *wire.BeatHello, fingerprints []uint64, now time.Time) *wire.BeatFrame {
	f := &wire.BeatFrame{Hello: hello, Unknown: s.unknown, Probes: s.probes, Answers: s.answers}
	s.unknown, s.probes, s.answers = nil, nil, nil
	if anchor := own.Chain.Anchor(); s.sent != anchor {
		f.Digest, s.sent, s.said = &own.Digest, anchor, 0
	}
	beats := own.Beat > s.said
	if beats {
		f.Beats = append(f.Beats, own.Chain.Beat(own.Beat))
		s.said = own.Beat
	}
	if hello != nil || beats && !slices.Equal(fingerprints, s.ours) {
		f.Fingerprints, s.ours = fingerprints, fingerprints
	}
	others := t.RelayTo(neighbour, now)
	replies := min(len(s.replies), wire.MaxFrameBeats-len(f.Beats)-len(others))
	others, s.replies = append(others, s.replies[:replies]...), s.replies[replies:]
	// Anybody can make a chain of the same name as this node's. A neighbour that does not know it would take this node for a forger.
	namesake := func(b wire.Beat) bool { return b.Anchor == s.sent.Name() }
	f.Beats = append(f.Beats, slices.DeleteFunc(others, namesake)...)
	return f
}

// Waits says whether there is something to say that should not wait for the next own beat.
func (s *Stream) Waits() bool { return len(s.probes)+len(s.answers)+len(s.replies) > 0 }

// Lacks notes that the neighbour relays beats under an anchor that is not known here: the next frame asks for the digest.
func (s *Stream) Lacks(anchor uint32) {
	if len(s.unknown) < maxUnknown {
		s.unknown = append(s.unknown, anchor)
	}
}

// Lacking takes the anchors that the neighbour asks for. If own is one, the digest goes out again with the next frame.
func (s *Stream) Lacking(anchors []uint32, own *Chain) {
	for _, name := range anchors {
		if name == own.Anchor().Name() {
			s.sent = wire.Anchor{}
		}
	}
}

// Announced takes the anchor of the digest in a frame of the neighbour: its own beats are known by it.
func (s *Stream) Announced(anchor wire.Anchor) { s.theirAnchor = anchor.Name() }

// Fingerprints are those that the neighbour had when it sent f: an own beat without any says that the last ones stand. Nil for a frame
// between beats, which says nothing of them. Another count than that of the topics in its hello is none.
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

// Compared takes whether the fingerprints that came are this node's. It reports that they have differed for longer than a rumor
// takes, which is more than half of interval, the one between the neighbour's beats: the two should sync.
func (s *Stream) Compared(agrees bool, interval time.Duration, now time.Time) (sync bool) {
	if agrees {
		s.differs = time.Time{}
	} else if s.differs.IsZero() {
		s.differs = now
	}
	return !agrees && now.Sub(s.differs) > interval/2
}

// Ask has the next frame ask the neighbour p. False when it asks enough already.
func (s *Stream) Ask(p wire.BeatProbe) bool {
	if len(s.probes) >= wire.MaxFrameProbes {
		return false
	}
	s.probes = append(s.probes, p)
	return true
}

// AnswerBeat answers a probe of the neighbour by b, if that is newer than what it knows. Known is false when it is not: then the
// member has to be looked after, and Answer says what came of it. Room is false when too many answers wait: this one is dropped.
func (s *Stream) AnswerBeat(p *wire.BeatProbe, b *wire.Beat) (known, room bool) {
	if b == nil || b.Anchor != p.Anchor || b.Index <= p.Index {
		return false, true
	}
	if room = s.room(); room {
		s.replies = append(s.replies, *b)
	}
	return true, room
}

// Answer answers a probe of the neighbour about owner: whether it was reached. False when too many answers wait: it is dropped.
func (s *Stream) Answer(owner wire.ID, reached bool) bool {
	room := s.room()
	if room {
		s.answers = append(s.answers, wire.BeatAnswer{Owner: owner, Reached: reached})
	}
	return room
}

func (s *Stream) room() bool { return len(s.answers)+len(s.replies) < wire.MaxFrameProbes }

// Answers takes a neighbour's answers to the probes that Probes had it asked; others are ignored.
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

// Each pause is drawn from itself to twice that.
const (
	// SparePause is how long a node keeps several neighbours more than it wants.
	SparePause = 3 * time.Second
	// LastSparePause is how long it keeps a single one. Who is given up may have to find another, so a surplus wanders until it
	// meets a second one, and each step costs what a neighbour does in some seconds. Where the wishes of all add up to an odd
	// number, one may wander for ever.
	LastSparePause = 15 * time.Second
)

// A guest is a neighbour that asked to be one. A node keeps its oldest guests, as many as it wants neighbours, so that who comes later
// cannot displace them. It may give up the others.
const (
	// GuestStay is how long a guest is kept at least: by then it knows others to ask (guess).
	GuestStay = time.Minute
	// GuestReturn is how long the place of a guest that was given up is held. It asks others first; if it comes back for that place
	// it has nobody else, and stays.
	GuestReturn = 10 * time.Second
)

// Surplus says when a node gives up one of the neighbours that it can spare. Whoever joins finds all that it wants: without this
// those that were there before would have twice as many, and then no room for who comes last. The zero value is ready; not safe for
// concurrent use.
type Surplus struct {
	since   time.Time // zero: there is none
	stretch float64   // of the pause, 1 to 2
}

// Due takes how many neighbours the node has above those that it wants, and says whether one is to go now.
func (s *Surplus) Due(spare int, now time.Time, rng *rand.Rand) bool {
	pause := SparePause
	if spare == 1 {
		pause = LastSparePause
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
