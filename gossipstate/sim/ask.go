// This file sends and answers the failure detector's probes.

package sim

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// askAbout puts the questions that the failure detector has.
func (p *process) askAbout(now time.Time) {
	for _, probe := range p.live.Probes() {
		for _, via := range probe.Via {
			if l := p.linkTo(via); l != nil && l.beats != nil && l.beats.talk.Ask(probe.Question) {
				p.node.Probes++
			}
		}
		if probe.Dial {
			p.dial(liveness.Inquiry{Owner: probe.Owner, Until: probe.Deadline, Tell: func(answer liveness.Answer, now time.Time) {
				p.transitions(p.live.Probed(probe.Owner, p.node.id, answer, now))
			}}, now)
		}
	}
}

// takeProbes answers a neighbour's probes: with a newer beat, or with what a dial shows. What cannot be looked up is answered as
// well: the neighbour is to know that it is heard.
func (p *process) takeProbes(l *link, probes []wire.BeatProbe, now time.Time) {
	for i := range probes {
		known, _ := l.beats.talk.AnswerBeat(&probes[i], p.newestBeat(probes[i].Owner, now))
		if !known && !p.lookAfter(l, probes[i].Owner, now) {
			l.beats.talk.Answer(probes[i].Owner, false)
		}
		p.stirred = true
	}
}

// newestBeat is the newest beat known of owner; nil when there is none.
func (p *process) newestBeat(owner wire.ID, now time.Time) *wire.Beat {
	b, known := p.live.NewestBeat(owner)
	if k := p.me.Beat(now); owner == p.node.id && p.me.Published && k > 0 {
		b, known = p.me.Chain.Beat(k), true
	}
	if !known {
		return nil
	}
	return &b
}

// lookAfter dials owner for a neighbour, unless there is no such member or too many ask.
func (p *process) lookAfter(l *link, owner wire.ID, now time.Time) bool {
	status := p.live.Status(owner)
	if owner == p.node.id || owner == l.Owner || status == 0 || status == liveness.Left || !l.asked.AllowN(now, 1) {
		return false
	}
	beats := l.beats
	tell := func(answer liveness.Answer, _ time.Time) {
		if l.beats == beats {
			beats.talk.Answer(owner, answer == liveness.Reached)
			p.stirred = true
		}
	}
	return p.dial(liveness.Inquiry{Owner: owner, ForNeighbour: true, Until: now.Add(liveness.AskedTimeout), Tell: tell}, now)
}

// hasten sends frames that should not wait for the next own beat. When there have been too many they wait for the next tick, or
// the beat.
func (p *process) hasten(now time.Time) {
	for _, l := range p.links {
		if l != nil && l.beats != nil && (l.beats.talk.Waits() || p.live.Urgent(l.Owner)) && l.beats.extra.AllowN(now, 1) {
			p.sendBeat(l, now)
		}
	}
}
