// This file schedules and builds this node's beat frames, and processes those of its neighbours.

package membership

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// TickIdle is the longest time between ticks: two thirds of the gap that the failure detector takes for a pause of this process.
	TickIdle = 700 * time.Millisecond

	// beatEarly is how early a beat may be sent, if it can share a frame.
	beatEarly = 25 * time.Millisecond
	// inStep is how long after this node's beat is due a neighbour's beat may arrive and still be answered by it.
	inStep = 100 * time.Millisecond
)

var errEnded = errors.New("the beat stream was dropped or replaced")

// NextRound returns when this node's next beat is due. An interval longer than TickIdle is divided into equal parts.
func (e *Engine) NextRound(now time.Time) time.Time {
	if e.me.Interval == 0 {
		return now.Add(TickIdle)
	}
	pause := e.me.Interval / ((e.me.Interval + TickIdle - 1) / TickIdle)
	return now.Add(pause - now.Sub(e.me.T0)%pause)
}

// DueBeats returns the streams on which a beat must be sent now. It is for a driver that is blocked, and cannot call Tick.
func (e *Engine) DueBeats(now time.Time) (due []*Stream) {
	for _, s := range e.streams {
		if !now.Before(s.due) && (!s.answered || now.Sub(s.due) >= e.me.Interval/2) {
			s.answered, due = false, append(due, s)
		}
	}
	return due
}

// answerBeat sends this node's beat as soon as a neighbour's has arrived, if both are due at about the same time. The packet then
// carries the acknowledgement too, which QUIC and TCP delay by 25 ms or more. Only the larger owner answers, or each would wait
// for the other.
func (e *Engine) answerBeat(s *Stream, now time.Time) {
	if e.me.ID.Compare(s.Peer.Owner) < 0 || s.Interval != e.me.Interval || s.due.IsZero() {
		return
	}
	s.answered = now.Add(beatEarly).Sub(e.me.T0)%e.me.Interval < beatEarly+inStep
	if s.answered && !now.Add(beatEarly).Before(s.due) {
		e.send(s)
	}
}

func (e *Engine) send(s *Stream) {
	if !s.sending {
		s.sending, e.ready.Send, e.dirty = true, append(e.ready.Send, s), true
	}
}

// Frame returns the next frame of s, or nil if the stream must end. The driver first renews the chain if policy.Self.MustRenew says so.
func (e *Engine) Frame(s *Stream, now time.Time) *wire.BeatFrame {
	return e.BlockedFrame(s, e.me, now, now)
}

// BlockedFrame is Frame for a driver that has been unable to receive since the given time. The failure detector's clock stays there, so
// that it sees a pause afterwards. me is the identity as of the newest stored digest.
func (e *Engine) BlockedFrame(s *Stream, me *policy.Self, since, now time.Time) *wire.BeatFrame {
	if s.ended() || e.me.Conflict {
		return nil
	}
	var hello *wire.BeatHello
	if s.due.IsZero() {
		hello = &wire.BeatHello{Salt: s.Salt, Topics: s.OurTopics}
	}
	own := liveness.Own{Chain: me.Chain, Beat: me.Beat(now.Add(beatEarly))}
	_, own.Digest, _ = e.node.Members.Digest(me.ID)
	fingerprints := make([]uint64, len(s.OurTopics)) // 0 means unknown: the neighbour's hello has not named the topic
	for i, topic := range s.OurTopics {
		if slices.Contains(s.TheirTopics, topic) && slices.Contains(e.node.Topics(), topic) {
			fingerprints[i] = s.Link.Fingerprint(topic)
		}
	}
	s.sending, s.due = false, me.T0.Add(time.Duration(own.Beat+1)*me.Interval)
	return s.talk.Frame(e.table, s.Peer.Owner, &own, hello, fingerprints, since)
}

// NewestBeat returns the newest known beat of owner, which may be this node, or nil if there is none.
func (e *Engine) NewestBeat(owner wire.ID, now time.Time) *wire.Beat {
	b, known := e.table.NewestBeat(owner)
	if owner == e.me.ID && e.me.Published && e.me.Beat(now) > 0 {
		b, known = e.me.Chain.Beat(e.me.Beat(now)), true
	}
	if !known {
		return nil
	}
	return &b
}

// Accept checks a received frame against the state of its stream. announced is the frame's verified digest, or nil. After an error the
// driver must end the stream. Otherwise it derives the link key from any hello, applies announced, and calls Receive.
func (e *Engine) Accept(s *Stream, f *wire.BeatFrame, announced *wire.Verified, now time.Time) error {
	switch {
	case s.ended():
		return errEnded
	case !s.frames.AllowN(now, 1):
		return fmt.Errorf("%w: more than %d frames per second", wire.ErrTooLarge, policy.FrameRate)
	case f.Hello != nil && s.Greeted:
		return fmt.Errorf("%w: second hello", wire.ErrMalformed)
	case f.Hello == nil && !s.Greeted:
		return fmt.Errorf("%w: beats before a hello", wire.ErrMalformed)
	case announced != nil && announced.Update().Digest.Owner != s.Peer.Owner:
		return fmt.Errorf("%w: digest of another owner on a beat stream", wire.ErrMalformed)
	}
	s.Heard = now
	if f.Hello != nil {
		s.Greeted, s.TheirTopics = true, append([]string{}, f.Hello.Topics...)
		e.table.NeighbourUp(s.Peer.Owner, now)
	}
	if announced != nil {
		s.Interval = announced.Update().Digest.BeatInterval
		s.talk.Announced(announced.Update().Digest.BeatAnchor)
	}
	return nil
}

// Receive processes an accepted frame. unknown holds the beats that belong to no member's chain.
//
// An error means that the neighbour has forged its own beat, and the driver must end the stream. A relayed beat that fails verification
// is only counted, because the neighbour may hold a different digest of that owner.
func (e *Engine) Receive(s *Stream, f *wire.BeatFrame, now time.Time) (all []liveness.Transition, unknown []wire.Beat, err error) {
	e.dirty, s.EqualTopics = true, s.EqualTopics[:0]
	s.talk.Lacking(f.Unknown, e.me.Chain)
	if theirs := s.talk.Fingerprints(f); theirs != nil { // the frame carries the neighbour's own beat
		e.compare(s, theirs, now)
		e.answerBeat(s, now)
	}
	e.noteAcknowledgement(s, f, now)
	for _, b := range f.Beats {
		outcome, transitions, err := e.table.Beat(s.Peer.Owner, b, now)
		all = append(all, transitions...)
		if err != nil {
			e.count(CountBeat, "forged")
			if own, _, _ := e.node.Members.Digest(s.Peer.Owner); b.Anchor == own.BeatAnchor.Name() {
				return all, unknown, fmt.Errorf("%w: %w", wire.ErrMalformed, err)
			}
			continue
		}
		e.count(CountBeat, strings.ReplaceAll(outcome.String(), " ", "_"))
		if outcome == liveness.UnknownAnchor {
			s.talk.Lacks(b.Anchor)
			unknown = append(unknown, b)
		}
	}
	for i := range f.Probes {
		e.answerProbe(s, &f.Probes[i], now)
	}
	return append(all, e.table.Answers(s.Peer.Owner, f.Answers, now)...), unknown, nil
}

// compare schedules a sync if the fingerprints have differed for longer than a rumor takes to arrive.
func (e *Engine) compare(s *Stream, theirs []uint64, now time.Time) {
	agrees, confirms := true, true
	pushing := true // on all topics that differ
	for _, topic := range e.node.Topics() {
		switch i := slices.Index(s.TheirTopics, topic); {
		case i < 0:
			confirms = confirms && s.Link.Omits(topic) // syncs with partners cover the topic
		case theirs[i] == s.Link.Fingerprint(topic):
			s.EqualTopics = append(s.EqualTopics, topic)
		case theirs[i] == 0: // the sender did not know this node's salt yet
			confirms = false
		default:
			agrees, confirms, pushing = false, false, pushing && s.Link.Pushing(topic, now)
		}
	}
	s.Peer.Compared(agrees, confirms)
	switch {
	case !s.talk.Compared(agrees, s.Interval, now):
	case !pushing:
		s.Peer.WantSync(now)
	case !s.Peer.InSession() && !now.Before(e.nextBusySync):
		e.nextBusySync = now.Add(policy.BusySyncEvery + e.node.Load.Grace())
		s.Peer.WantSync(now)
	}
}
