// This file opens and accepts beat streams, as policy.Neighbours decides, and sends and receives their frames.

package sim

import (
	"time"

	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// beatLink is a running beat stream with a neighbour, at one of its sides.
type beatLink struct {
	policy.BeatStream
	p         *process
	link      *link
	stream    *stream
	helloSent bool
	talk      liveness.Stream
	rate      *rate.Limiter // limits the neighbour's frames
	extra     *rate.Limiter // limits the frames that are sent before the next beat is due
}

// openBeats opens beat streams while there are too few.
func (p *process) openBeats(now time.Time) {
	if !p.takesPart() {
		return
	}
	for _, peer := range p.neighbours.Open(p.view()) {
		p.neighbours.Opened() // opening a stream takes no time here
		l := p.linkTo(peer.Owner)
		b := p.newBeatLink(l, true)
		b.stream = l.open(b, (*process).serveBeats)
		p.sendBeat(l, now)
	}
}

// dropExcess drops an excess neighbour, if one is due.
func (p *process) dropExcess() {
	if peer := p.neighbours.Excess(p.view()); peer != nil {
		p.endBeats(p.linkTo(peer.Owner), liveness.Released)
	}
}

// takesPart reports whether this node beats: it has published, does not leave, and its identity is its own.
func (p *process) takesPart() bool {
	return p.me.Published && p.me.Status != wire.Leaving && !p.me.Conflict
}

func (p *process) newBeatLink(l *link, outbound bool) *beatLink {
	l.beats = &beatLink{
		p: p, link: l,
		rate: rate.NewLimiter(policy.FrameRate, policy.FrameBurst), extra: rate.NewLimiter(policy.ExtraRate, policy.ExtraBurst),
	}
	l.StartBeats(&l.beats.BeatStream, outbound, p.me.Interval, p.s.now())
	return l.beats
}

// serveBeats accepts an inbound beat stream. It returns nil if the stream is refused.
func (p *process) serveBeats(st *stream) receiver {
	l := st.linkOf(p)
	if !p.has(l) || !p.takesPart() || !p.neighbours.Admits(p.view(), l.Peer, false) {
		return nil
	}
	if l.beats != nil {
		l.beats.stream.reset(l.side)
	}
	b := p.newBeatLink(l, false)
	b.stream = st
	p.s.after(0, p, func() {
		if l.beats == b {
			p.sendBeat(l, p.s.now())
		}
	})
	return b
}

// scheduleBeats has the next own beat go to every neighbour when it is due.
func (p *process) scheduleBeats(now time.Time) {
	next := p.me.T0.Add(time.Duration(p.me.Beat(now)+1) * p.me.Interval).Sub(now)
	if next <= 0 {
		next = p.me.Interval // the chain has run out: it may not be renewed
	}
	p.s.after(next, p, func() {
		now := p.s.now()
		for _, l := range p.links {
			if l != nil && l.beats != nil {
				p.sendBeat(l, now)
			}
		}
		p.renewBeats(now)
		p.scheduleBeats(now)
	})
}

// sendBeat sends the next frame to one neighbour.
func (p *process) sendBeat(l *link, now time.Time) {
	p.renewBeats(now)
	b := l.beats
	var hello *wire.BeatHello
	if !b.helloSent {
		hello = &wire.BeatHello{Salt: l.salt, Topics: topicNames[:]}
		b.helloSent = true
	}
	own := liveness.Own{Chain: p.me.Chain, Beat: p.me.Beat(now)}
	_, own.Digest, _ = p.topic[members].state.Digest(p.node.id)
	f := b.talk.Frame(p.live, l.Owner, &own, hello, p.fingerprints(l), now)
	if p.node.replays {
		f.Beats = p.addOld(f.Beats)
	}
	n := b.stream.send(l.side, f, len(wire.MarshalBeatFrame(f)))
	p.node.Beats++
	p.node.BeatBytes += uint64(n)
}

// fingerprints are those of this node's topics for l.
func (p *process) fingerprints(l *link) []uint64 {
	all := make([]uint64, topics) // 0 until their hello: it says nothing
	if l.beats.Greeted {
		for i := range all {
			all[i] = p.sketch(l, i).Fingerprint()
		}
	}
	return all
}

const (
	replayed = 8    // old beats in each frame of who replays them
	maxOld   = 4096 // that it remembers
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

// renewBeats signs a new chain before the old one runs out.
func (p *process) renewBeats(now time.Time) {
	if p.me.Chain.Left(p.me.Beat(now)) > liveness.ReanchorLeft || p.me.Conflict {
		return
	}
	p.renewChain(now)
	p.commitOwn(p.topic[members], nil, now)
}

// receive implements receiver: one frame of a neighbour.
func (b *beatLink) receive(frame any) {
	f, p, l := frame.(*wire.BeatFrame), b.p, b.link
	if l.beats != b {
		return
	}
	now := p.s.now()
	if !b.rate.AllowN(now, 1) {
		p.neighbourLost(l)
		return
	}
	b.Heard = now
	if f.Hello != nil {
		b.begin(f.Hello, now)
	}
	if f.Digest != nil && !b.announced(f.Digest, now) {
		return
	}
	b.talk.Lacking(f.Unknown, p.me.Chain)
	b.compare(b.talk.Fingerprints(f), now)
	b.takeBeats(f.Beats, now)
	p.takeProbes(l, f.Probes, now)
	p.transitions(p.live.Answers(l.Owner, f.Answers, now))
}

// ended implements receiver.
func (b *beatLink) ended(bool) {
	if b.link.beats == b {
		b.p.neighbourLost(b.link)
	}
}

// begin takes the neighbour's hello: both salts are known, so fingerprints can be kept.
func (b *beatLink) begin(hello *wire.BeatHello, now time.Time) {
	l := b.link
	b.Greeted = true
	l.key = reconcile.LinkKey(b.p.node.id, l.salt, l.Owner, hello.Salt)
	b.p.live.NeighbourUp(l.Owner, now)
}

// announced takes the digest that comes before the first beat under its anchor.
func (b *beatLink) announced(signed *wire.SignedDigest, now time.Time) bool {
	t := b.p.topic[members]
	digest, err := wire.UnmarshalDigest(signed.Digest)
	if err == nil {
		var v *wire.Verified
		if v, err = b.p.s.verify(t, &wire.Update{Signed: *signed, Digest: digest, Previous: digest.Version}); err == nil {
			b.Interval = digest.BeatInterval
			b.talk.Announced(digest.BeatAnchor)
			// A root mismatch means that entries changed with the digest: they are pulled.
			_, _, _ = b.p.receive(t, v, arrival{from: b.link, by: byBeat, heard: true}, now)
			return true
		}
	}
	b.p.s.fail("node %d announced a digest that does not verify: %v", b.link.peer.index, err)
	return false
}

// compare starts a sync when fingerprints have differed for longer than a rumor takes.
func (b *beatLink) compare(theirs []uint64, now time.Time) {
	if len(theirs) != topics {
		return // a frame without a beat
	}
	agrees, confirms, polled := true, true, true
	for i := range theirs {
		same := theirs[i] == b.p.sketch(b.link, i).Fingerprint()
		agrees, confirms = agrees && (same || theirs[i] == 0), confirms && same
		polled = polled && (same || theirs[i] == 0 || b.p.topic[i].pacer.Polling(now))
	}
	b.link.Compared(agrees, confirms)
	if b.talk.Compared(agrees, b.Interval, now) && (!polled || !b.link.InSession() && b.p.polls.AllowSync(now)) {
		b.link.WantSync(now)
	}
}

// takeBeats gives beats to the failure detector.
func (b *beatLink) takeBeats(beats []wire.Beat, now time.Time) {
	if b.p.node.replays {
		b.p.keep(beats)
	}
	for i := range beats {
		outcome, transitions, err := b.p.live.Beat(b.link.Owner, beats[i], now)
		b.p.transitions(transitions)
		if err != nil {
			b.p.node.BeatsForged++
		}
		if outcome == liveness.UnknownAnchor {
			b.talk.Lacks(beats[i].Anchor)
		}
	}
}
