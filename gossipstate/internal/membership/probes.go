// This file decides on probes: those before an accusation, those that neighbours request, and those that follow a late beat.

package membership

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	findPortDelay = 2 * time.Second  // after a beat stream begins; nodes that start together are busy at first
	findPortRetry = 30 * time.Second // after no port was found
)

// Dial asks the driver to find out within liveness.DialTimeout whether a member is running.
type Dial struct {
	Owner  wire.ID
	Stream *Stream // the running or lost stream with it, whose port may be known; nil if there is none
}

// dialRequest is a dial and its purpose. By default it precedes an accusation by this node.
type dialRequest struct {
	Dial
	asker  *Stream // a neighbour has sent a probe on this stream
	redial bool    // the member is a lost neighbour
}

type dialResult struct {
	dialRequest
	answer liveness.Answer
}

var dialLabels = map[liveness.Answer]string{
	liveness.Reached: "reached", liveness.PortRefused: "port_refused", liveness.Unreachable: "unreachable",
}

// dial starts a dial, or shares a running or recent one. It returns false if too many are running.
func (e *Engine) dial(q dialRequest, until, now time.Time) bool {
	proof, _ := e.table.Proof(q.Owner)
	start, ok := e.dials.Ask(liveness.Inquiry{
		Owner: q.Owner, Generation: proof.Generation, ForNeighbour: q.asker != nil, Until: until,
		Tell: func(answer liveness.Answer, _ time.Time) { e.results = append(e.results, dialResult{q, answer}) },
	}, now)
	if start {
		e.ready.Dial = append(e.ready.Dial, q.Dial)
	}
	return ok
}

// Dialled records the result of a dial from Ready.Dial.
func (e *Engine) Dialled(owner wire.ID, answer liveness.Answer, now time.Time) {
	e.count(CountProbe, dialLabels[answer])
	e.dials.Ended(owner, answer, now)
}

// deliverDials passes the results of dials to the failure detector, or to the neighbours that asked for them.
func (e *Engine) deliverDials(now time.Time) {
	for _, r := range e.results {
		switch {
		case r.asker != nil:
			e.answered(r.asker.talk.Answer(r.Owner, r.answer == liveness.Reached))
		case !r.redial:
			e.ready.Transitions = append(e.ready.Transitions, e.table.Probed(r.Owner, e.me.ID, r.answer, now)...)
		case e.stream(r.Owner) == nil: // otherwise the neighbour is back
			e.ready.Transitions = append(e.ready.Transitions, e.table.NeighbourDown(r.Owner, r.answer.Loss(), now)...)
		}
	}
	e.results = nil
}

// sendProbes sends the probes that the failure detector wants before it accuses members.
func (e *Engine) sendProbes(now time.Time) {
	for _, p := range e.table.Probes() {
		for _, via := range p.Via {
			if s := e.stream(via); s != nil && s.talk.Ask(p.Question) {
				e.count(CountProbe, "asked")
			} else {
				e.count(CountProbe, "unasked")
			}
		}
		if p.Dial && !e.dial(dialRequest{Dial: Dial{p.Owner, e.stream(p.Owner)}}, p.Deadline, now) {
			e.count(CountProbe, "busy")
			e.table.Probed(p.Owner, e.me.ID, liveness.NotDialled, now) // this answer changes no status
		}
	}
}

// answerProbe answers a neighbour's probe with a newer beat, or with the result of a dial. Only known members are dialled. A refused
// probe gets a negative answer, so that the neighbour knows that it was heard.
func (e *Engine) answerProbe(s *Stream, p *wire.BeatProbe, now time.Time) {
	if known, queued := s.talk.AnswerBeat(p, e.NewestBeat(p.Owner, now)); known {
		e.count(CountProbe, "answered_by_beat")
		e.answered(queued)
		return
	}
	switch status := e.table.Status(p.Owner); {
	case p.Owner == e.me.ID || p.Owner == s.Peer.Owner || status == 0 || status == liveness.Left:
		e.count(CountProbe, "no_member")
	case !s.Peer.AllowProbe(now):
		e.count(CountProbe, "over_rate")
	case !e.dial(dialRequest{Dial: Dial{p.Owner, e.stream(p.Owner)}, asker: s}, now.Add(liveness.AskedTimeout), now):
		e.count(CountProbe, "busy_asked")
	default:
		return
	}
	e.answered(s.talk.Answer(p.Owner, false))
}

func (e *Engine) answered(queued bool) {
	if !queued {
		e.count(CountProbe, "unanswered")
	}
}

// A QUIC connection shows no sign that the peer's process was killed, but the peer's TCP port refuses connections. A refusal is trusted
// only at a port where the neighbour was seen to listen. Many addresses that a member signs lead to a different host from here, or to
// none, and always refuse.

func (s *Stream) mayProbePort(now time.Time) bool {
	return s.PortKnown && !s.Resets && now.Sub(s.portProbed) >= 2*s.Interval
}

func (s *Stream) portProbeAt() time.Time { return s.Heard.Add(s.Interval * 5 / 4) }

// checkPorts looks for the ports of neighbours whose beats are on time, and probes the ports of those whose beat is late. Most late
// neighbours are still running, so this probe is only a TCP connection.
func (e *Engine) checkPorts(now time.Time) {
	for _, s := range e.streams {
		if !s.PortKnown && !now.Before(s.findPortAt) && !s.Late(now) {
			s.findPortAt, e.ready.FindPort = now.Add(findPortRetry), append(e.ready.FindPort, s)
		} else if !now.Before(s.portProbeAt()) {
			e.ProbePort(s, now)
		}
	}
}

// ProbePort asks for a probe of the neighbour's port, unless that is unknown or was probed recently.
func (e *Engine) ProbePort(s *Stream, now time.Time) {
	if s.mayProbePort(now) {
		s.portProbed, e.ready.ProbePort, e.dirty = now, append(e.ready.ProbePort, s), true
	}
}

// PortRefused ends s after a probe from Ready.ProbePort was refused. It does nothing if a frame has arrived since, or if a restarted
// neighbour has replaced the stream.
func (e *Engine) PortRefused(s *Stream, now time.Time) []liveness.Transition {
	if s.ended() || s.Heard.After(s.portProbed) {
		return nil
	}
	e.count(CountProbe, "knock_refused")
	e.end(s, liveness.ConnectionLost, now)
	return e.table.NeighbourDown(s.Peer.Owner, liveness.RedialRefused, now)
}
