// This file holds the behaviour of faulty nodes: false accusations and replayed beats.

package sim

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/membership"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// slanderEvery is how often a false accuser changes its list.
const slanderEvery = time.Second

// slander publishes accusations of all honest members in turn. Each cites the newest known proof of life and reports a refused port.
func (p *process) slander(now time.Time) {
	if !p.Me.Beating() || now.Before(p.nextSlander) {
		return
	}
	p.nextSlander = now.Add(slanderEvery)
	var list []liveness.Accusation
	all := p.Live.Members(now)
	for range min(len(all), liveness.MaxAccusations) {
		m := &all[p.slandered%len(all)]
		p.slandered++
		if p.s.byID[m.Owner].slanders || m.Status == liveness.Left {
			continue
		}
		a := liveness.Accusation{
			Owner: m.Owner, Last: liveness.Proof{Generation: m.Generation, Version: m.Version, Index: m.BeatIndex}, Refused: true,
		}
		if b, known := p.Live.NewestBeat(m.Owner); known {
			a.Preimage = b.Preimage
		}
		list = append(list, a)
	}
	p.PublishAccusations(membership.SetAccusations(list), now)
}

const (
	replayed = 8    // old beats that a replaying node adds to each frame
	maxOld   = 4096 // old beats that it remembers
)

// addOld puts some of the beats that came beside those that are sent.
func (p *process) addOld(beats []wire.Beat) []wire.Beat {
	for range min(replayed, wire.MaxFrameBeats-len(beats)) {
		if len(p.old) > 0 {
			beats = append(beats, p.old[p.rng.IntN(len(p.old))])
		}
	}
	return beats
}

// keep remembers beats to replay.
func (p *process) keep(beats []wire.Beat) {
	for _, b := range beats {
		if len(p.old) < maxOld {
			p.old = append(p.old, b)
		} else {
			p.old[p.rng.IntN(maxOld)] = b
		}
	}
}
