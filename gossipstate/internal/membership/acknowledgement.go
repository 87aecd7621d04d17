// This file finds out whether the neighbours still hear this node. Their beats do not show that: a node whose outgoing packets are
// dropped keeps receiving some, while its peers declare it dead and confirm writes without it.
//
// Equal fingerprints show that a neighbour has this node's state, so a quiet network needs no further traffic. Otherwise the node
// asks its neighbours to probe the node itself, which they decline at once.

package membership

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// All three are guesses. With them a node is cut off about 5 s after its peers have declared it dead.
const (
	// askAfter is the time without an acknowledgement after which one neighbour is asked, unless two beat intervals are longer.
	askAfter = 4 * time.Second
	// askAgainAfter is the pause before all neighbours are asked, and between repetitions.
	askAgainAfter = 2 * time.Second
	// unacknowledgedAfter is how long the neighbours have to answer, unless this node is starved of CPU.
	unacknowledgedAfter = 6 * time.Second
)

// acknowledgements is what a node knows of whether it is heard.
type acknowledgements struct {
	last       time.Time // of any neighbour
	firstAsked time.Time // zero if the node has not asked since then
	lastAsked  time.Time
}

// noteAcknowledgement examines a frame of s, after its fingerprints have been compared.
func (e *Engine) noteAcknowledgement(s *Stream, f *wire.BeatFrame, now time.Time) {
	isNew := f.Hello != nil // the stream has taken a round trip
	hasSameState := len(s.EqualTopics) > 0 && s.Agrees
	if isNew || hasSameState || len(f.Answers) > 0 {
		e.acks = acknowledgements{last: now}
	}
}

// askForAcknowledgement sends the probes that are due.
func (e *Engine) askForAcknowledgement(now time.Time) {
	a := &e.acks
	if now.Sub(a.last) < max(askAfter, 2*e.me.Interval) || now.Sub(a.lastAsked) < askAgainAfter {
		return
	}
	for _, s := range e.streams {
		if !s.Greeted {
			continue
		}
		s.talk.Ask(wire.BeatProbe{Owner: e.me.ID}) // if there is no room, the queued probes get answers
		if a.lastAsked = now; a.firstAsked.IsZero() {
			a.firstAsked = now
			return
		}
	}
}

// Unacknowledged reports whether this node has asked its neighbours for an answer, and has long waited for one.
func (e *Engine) Unacknowledged(now time.Time) bool {
	asked := e.acks.firstAsked
	return !asked.IsZero() && now.Sub(asked) >= unacknowledgedAfter+e.node.Load.Grace()
}
