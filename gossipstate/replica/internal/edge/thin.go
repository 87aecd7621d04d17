// This file thins out an author's messages for subscribers on slow links.
//
// A pushed message repeats the small changes of the last policy.PublishEvery. One message in each such period therefore has all that a
// batch would have, under the author's signature. A message is left out only if a later one has all its changes.

package edge

import (
	"maps"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// source names the messages of one author on one topic.
type source struct {
	topic  string
	author peer.ID
}

func (d *delivery) source() source { return source{d.message.GetTopic(), d.author()} }

// span describes a message: it has all changes after the version from, up to the version to.
type span struct {
	generation wire.Generation
	from, to   wire.Version
}

func spanOf(u *wire.Update) span {
	return span{generation: u.Digest.Generation, from: max(u.Previous, u.Digest.Floor), to: u.Digest.Version}
}

// continues reports whether a subscriber that has the message sent gets newer changes from s, without a gap.
func (s span) continues(sent span) bool {
	return s.generation == sent.generation && s.from <= sent.to && sent.to < s.to
}

// thinned is the state of a source that has just sent.
type thinned struct {
	sent   span
	nextAt time.Time // when the next message is due

	held     *delivery // nil if there is none
	heldSpan span
}

// flush returns the held message.
func (t *thinned) flush(now time.Time) *delivery {
	d := t.held
	t.held, t.sent, t.nextAt = nil, t.heldSpan, now.Add(policy.PublishEvery)
	return d
}

// thinner holds at most one message of each source, for at most policy.PublishEvery.
type thinner map[source]*thinned

// offer takes the delivery of a message, and returns those that must leave now, in order.
func (ts thinner) offer(d *delivery, s span, now time.Time) (due []*delivery) {
	t := ts[d.source()]
	if t == nil {
		t = &thinned{}
		ts[d.source()] = t
	}
	if replaces := s.continues(t.sent) && s.to > t.heldSpan.to; t.held != nil && !replaces {
		due = append(due, t.flush(now))
	}
	t.held, t.heldSpan = d, s
	switch {
	case !now.Before(t.nextAt):
	case !s.continues(t.sent):
	case s.from == t.sent.to: // the next message will not reach back as far
	default:
		return due
	}
	return append(due, t.flush(now))
}

// release returns the held messages that are due, and when to call it again. That is zero if none is left.
func (ts thinner) release(now time.Time) (due []*delivery, next time.Time) {
	for _, t := range ts {
		switch {
		case t.held == nil:
		case now.Before(t.nextAt):
			next = earliest(next, t.nextAt)
		default:
			due = append(due, t.flush(now))
		}
	}
	maps.DeleteFunc(ts, func(_ source, t *thinned) bool { return !now.Before(t.nextAt) })
	return due, next
}

// earliest returns the earlier of two times, of which a zero one means never.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
