package replica

import (
	"context"
	"errors"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/record"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	accuseEvery = policy.PublishEvery // whom this node accuses is written at most so often: what comes within it goes together
	accuseRetry = time.Second         // after a write that failed
)

// loadAccusations gives the failure detector whom owner accuses, as its copy of members says it now. Before this node takes part itself it
// heeds nobody: what it has on disk may long be withdrawn.
func (t *loop) loadAccusations(owner gossipstate.ID, now time.Time) {
	if t.r.follows || !t.me.Published {
		return
	}
	var list []liveness.Accusation
	if rec := t.members().state.GetOwned(owner, liveness.SuspectsKey); rec.Live() {
		var err error
		if list, err = liveness.UnmarshalAccusations(rec.Entry.Value); err != nil {
			t.r.counters.one(CountAccusation, "malformed")
			list = nil
		}
	}
	t.transitions(t.live.Accuses(owner, list, now))
}

// heedAll is heed of everyone, this node included.
func (t *loop) heedAll(now time.Time) {
	for _, item := range t.members().state.Items() {
		t.loadAccusations(item.Owner, now)
	}
}

// runDetector does what the failure detector has come up with by what it was told.
func (t *loop) runDetector(now time.Time) {
	if !t.stirred || t.r.follows {
		return
	}
	t.stirred = false
	t.publishAccusations(now)
	t.sendProbes(now)
	t.hasten(now)
}

// publishAccusations publishes whom this node accuses when that has changed, or a renewed digest when it must refute a quorum.
func (t *loop) publishAccusations(now time.Time) {
	if !t.beats() || now.Before(t.nextAccuse) {
		return
	}
	list, changed := t.live.Suspects()
	if !changed && !t.live.MustSign(now) {
		return
	}
	t.nextAccuse = now.Add(accuseEvery)
	var err error
	if changed {
		_, err = t.commit(t.members(), []gossipstate.Mutation{accusing(list)}, now)
	} else {
		err = t.resign(now)
	}
	if err != nil {
		t.nextAccuse = now.Add(accuseRetry)
		if !errors.Is(err, ErrIdentityConflict) {
			t.r.counters.one(CountAccusation, "failed")
			t.r.log.Warn("cannot publish whom this node finds silent", "error", err)
		}
		return
	}
	if changed {
		t.r.counters.one(CountAccusation, "published")
	} else {
		t.r.counters.one(CountAccusation, "refuted")
	}
}

// countAccusations shows what the failure detector has counted of accusations and of what it could not do.
func (t *loop) countAccusations() {
	n := t.live.Counters()
	c := &t.r.counters
	c.set(CountAccusation, "early", n.AccusationsEarly)
	c.set(CountAccusation, "false", n.AccusationsFalse)
	c.set(CountAccusation, "unlisted", n.AccusationsFull)
	c.set(CountAccusation, "accuser_ignored", n.AccusersIgnored)
	c.set(CountAccusation, "accuser_unknown", n.AccusersUnknown)
	c.set(CountProbe, "put_off", n.ProbesFull)
	c.set(CountBeat, "refutation_dropped", n.UrgentDropped)
}

func accusing(list []liveness.Accusation) gossipstate.Mutation {
	return gossipstate.Mutation{Key: liveness.SuspectsKey, Value: liveness.MarshalAccusations(list)}
}

// acquitting withdraws what this node has published against others: nil when that is nothing.
func (t *loop) acquitting() []gossipstate.Mutation {
	if rec := t.members().state.GetOwned(t.r.self, liveness.SuspectsKey); !rec.Live() || len(rec.Entry.Value) == 0 {
		return nil
	}
	return []gossipstate.Mutation{accusing(nil)}
}

// Before this node accuses a member it asks neighbours about it, and answers theirs.

const (
	probeRate  = 4  // probes a second of one neighbour that may cause a dial (guess)
	probeBurst = 32 // at one time: half of what it may ask about

	extraRate  = 4 // frames a second beside those of own beats: with the fastest beats just within policy.FrameRate
	extraBurst = 4 // at one time
)

// sendProbes puts the questions that the failure detector has.
func (t *loop) sendProbes(now time.Time) {
	for _, p := range t.live.Probes() {
		for _, via := range p.Via {
			if l := t.links[PeerOf(via)]; l != nil && l.beats != nil && l.beats.talk.Ask(p.Question) {
				t.r.counters.one(CountProbe, "asked")
			} else {
				t.r.counters.one(CountProbe, "unasked")
			}
		}
		if p.Dial && !t.dial(liveness.Inquiry{Owner: p.Owner, Until: p.Deadline, Tell: func(answer liveness.Answer, now time.Time) {
			t.transitions(t.live.Probed(p.Owner, t.r.self, answer, now))
		}}, t.portOf(p.Owner), now) {
			t.r.counters.one(CountProbe, "busy")
		}
	}
}

// answerProbes answers a neighbour's probes: with a newer beat, or with what a dial shows. What cannot be looked up is answered as
// well: the neighbour is to know that it is heard.
func (t *loop) answerProbes(l *link, probes []wire.BeatProbe, now time.Time) {
	for i := range probes {
		p := &probes[i]
		if known, room := l.beats.talk.AnswerBeat(p, t.newestBeat(wire.Members, p.Owner)); known {
			t.r.counters.one(CountProbe, "answered_by_beat")
			t.answered(room)
		} else if refusal := t.lookAfter(l, p.Owner, now); refusal != "" {
			t.r.counters.one(CountProbe, refusal)
			t.answered(l.beats.talk.Answer(p.Owner, false))
		}
	}
}

// lookAfter dials owner for a neighbour, and says why not otherwise. Nobody can have this node dial whom it does not know as a
// member, nor anywhere else than where that member says that it is, or where this node would look for it anyhow.
func (t *loop) lookAfter(l *link, owner gossipstate.ID, now time.Time) (refusal string) {
	switch status := t.live.Status(owner); {
	case owner == t.r.self || owner == l.owner || status == 0 || status == liveness.Left:
		return "no_member"
	case !l.asked.AllowN(now, 1):
		return "over_rate"
	}
	beats := l.beats
	tell := func(answer liveness.Answer, _ time.Time) {
		if l.beats == beats {
			t.answered(beats.talk.Answer(owner, answer == liveness.Reached))
		}
	}
	q := liveness.Inquiry{Owner: owner, ForNeighbour: true, Until: now.Add(liveness.AskedTimeout), Tell: tell}
	if !t.dial(q, t.portOf(owner), now) {
		return "busy_asked"
	}
	return ""
}

// answered has an answer go out soon, or counts that there was no room for it.
func (t *loop) answered(room bool) {
	if !room {
		t.r.counters.one(CountProbe, "unanswered")
	}
	t.stirred = true
}

// hasten wakes the senders of frames that should not wait for the next own beat. One that has had too many waits for the next
// tick, or its beat.
func (t *loop) hasten(now time.Time) {
	for _, l := range t.links {
		b := l.beats
		if b == nil || len(b.hurry) > 0 || !(b.talk.Waits() || t.live.Urgent(l.owner)) || !b.extra.AllowN(now, 1) {
			continue
		}
		b.hurry <- struct{}{}
	}
}

const probeSettle = 250 * time.Millisecond // a stream may break a moment before its connection

// neighbourLost tells the failure detector that beats can run no more, and finds out why: still connected, the neighbour has
// only given up the stream.
func (t *loop) neighbourLost(l *link) {
	if l.beats == nil {
		return
	}
	p, owner, port := l.peer, l.owner, l.beats.port
	l.BeatsLost(time.Now())
	t.endBeats(l, liveness.ConnectionLost)
	if t.r.host.Network().Connectedness(p) == network.NotConnected {
		t.redial(p, owner, port, time.Now())
		return
	}
	t.tasks.spawn(func(ctx context.Context) {
		select {
		case <-ctx.Done():
			return
		case <-time.After(probeSettle):
		}
		t.r.do(ctx, func(t *loop) {
			if t.r.host.Network().Connectedness(p) != network.NotConnected {
				t.reportLoss(p, owner, liveness.Released)
			} else {
				t.redial(p, owner, port, time.Now())
			}
		})
	})
}

// endBeats gives the beat stream up. why is what a redial showed, ConnectionLost while that is not known.
func (t *loop) endBeats(l *link, why liveness.Loss) {
	t.neighbours.Ended(t.view(time.Now()), l.Peer)
	t.resetStream(l.beats.stream)
	l.beats = nil
	t.r.host.ConnManager().Unprotect(l.peer, beatService)
	t.transitions(t.live.NeighbourDown(l.owner, liveness.ConnectionLost, time.Now()))
	if why != liveness.ConnectionLost {
		t.transitions(t.live.NeighbourDown(l.owner, why, time.Now()))
	}
}

// redial finds out what became of a neighbour that listened on port, nil when that is not known.
func (t *loop) redial(p peer.ID, owner gossipstate.ID, port multiaddr.Multiaddr, now time.Time) {
	if !t.dial(liveness.Inquiry{Owner: owner, Until: now.Add(2 * liveness.DialTimeout), Tell: func(answer liveness.Answer, _ time.Time) {
		t.reportLoss(p, owner, answer.Loss())
	}}, port, now) {
		t.r.counters.one(CountProbe, "busy") // its silence will show it
	}
}

// reportLoss tells the failure detector what became of a neighbour that was lost, unless it is back.
func (t *loop) reportLoss(p peer.ID, owner gossipstate.ID, verdict liveness.Loss) {
	if l := t.links[p]; l == nil || l.beats == nil {
		t.transitions(t.live.NeighbourDown(owner, verdict, time.Now()))
	}
}

// A process that was killed leaves no sign on QUIC, but its TCP port refuses. That is believed only of a port at which the
// neighbour was seen to listen: many addresses that a member signs mean another host here, or none, and refuse from the start.

const (
	portLearnDelay = 2 * time.Second  // after beats began: when many nodes start at once they have more to do
	portLearnRetry = 30 * time.Second // when there was no port
)

// learnPorts looks, of neighbours that beat, for a TCP port at which they listen.
func (t *loop) learnPorts(now time.Time) {
	for _, l := range t.links {
		b := l.beats
		if b == nil || b.port != nil || now.Before(b.learnAt) || b.Late(now) {
			continue
		}
		b.learnAt = now.Add(portLearnRetry)
		p, signed := l.peer, t.addrsOf(l.owner)
		t.tasks.spawn(func(ctx context.Context) {
			if port := t.r.prober.ListenAddr(ctx, p, t.r.prober.Dialable(p, signed)); port != nil {
				t.r.do(ctx, func(*loop) { b.port = port })
			}
		})
	}
}

// portOf is where owner, a neighbour, is known to listen by TCP; nil when that is not known.
func (t *loop) portOf(owner gossipstate.ID) multiaddr.Multiaddr {
	if l := t.links[PeerOf(owner)]; l != nil && l.beats != nil {
		return l.beats.port
	}
	return nil
}

// probeLatePorts looks after neighbours whose beat is overdue. Most are only late, so it takes no more than a knock: who listens
// shows when beats go on missing.
func (t *loop) probeLatePorts(now time.Time) {
	for _, l := range t.links {
		b := l.beats
		if b == nil || !b.mayProbePort(now) || now.Sub(b.Heard) < b.portProbeDelay() {
			continue
		}
		b.knocked = now
		port, heard := b.port, b.Heard
		t.tasks.spawn(func(ctx context.Context) {
			if t.r.prober.Refuses(ctx, port) {
				t.r.do(ctx, func(t *loop) { t.portRefused(l, b, heard) })
			}
		})
	}
}

// portRefused ends beats, which are late, unless they have gone on since the last was heard, or another stream has taken their place: of
// a process that began since.
func (t *loop) portRefused(l *link, b *beatLink, heard time.Time) {
	if l.beats == b && b.Heard.Equal(heard) {
		t.r.counters.one(CountProbe, "knock_refused")
		t.endBeats(l, liveness.RedialRefused) // the connection has not noticed yet
	}
}

// mayProbePort says whether a late beat is a reason to knock now.
func (b *beatLink) mayProbePort(now time.Time) bool {
	return b.port != nil && !b.resets && now.Sub(b.knocked) >= 2*b.Interval
}

// portProbeDelay is how long after its last frame a neighbour's beats are so late that its port is looked after.
func (b *beatLink) portProbeDelay() time.Duration { return b.Interval * 5 / 4 }

// resetStream ends a stream from within the loop, which must not wait for it: a peer that reads nothing can hold up even
// that.
func (t *loop) resetStream(s network.Stream) {
	t.tasks.spawn(func(context.Context) { s.Reset() })
}

// dial finds out what became of a member; false when too many are dialled already: then q is not told. port is where the member is
// known to listen, nil when that is not known.
func (t *loop) dial(q liveness.Inquiry, port multiaddr.Multiaddr, now time.Time) bool {
	proof, _ := t.live.Proof(q.Owner)
	q.Generation = proof.Generation
	begin, ok := t.dials.Ask(q, now)
	if !begin {
		return ok
	}
	p, signed := PeerOf(q.Owner), t.addrsOf(q.Owner)
	return t.tasks.spawn(func(ctx context.Context) {
		answer := t.r.prober.Reach(ctx, p, t.r.prober.Dialable(p, signed), port)
		t.r.do(ctx, func(t *loop) {
			t.r.counters.one(CountProbe, dialLabels[answer])
			t.dials.Ended(q.Owner, answer, time.Now())
		})
	})
}

var dialLabels = map[liveness.Answer]string{
	liveness.Reached: "reached", liveness.PortRefused: "port_refused", liveness.Unreachable: "unreachable",
}

// addrsOf are the addresses that owner has signed; nil when it has told none.
func (t *loop) addrsOf(owner gossipstate.ID) []multiaddr.Multiaddr {
	described := t.members().describedAs(owner, keyAddrs)
	if described == nil {
		return nil
	}
	_, untyped, err := record.ConsumeEnvelope(described, peer.PeerRecordEnvelopeDomain)
	if err != nil {
		return nil
	}
	if rec, ok := untyped.(*peer.PeerRecord); ok && rec.PeerID == PeerOf(owner) {
		return rec.Addrs
	}
	return nil
}
