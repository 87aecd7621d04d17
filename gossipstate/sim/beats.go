// This file drives the membership engine: it carries out its decisions and moves the frames of beat streams.

package sim

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/membership"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// beatLink is one side of a running beat stream. It implements membership.Link and receiver.
type beatLink struct {
	membership.Stream
	p      *process
	link   *link
	stream *stream
}

func beatsOf(s *membership.Stream) *beatLink { return s.Link.(*beatLink) }

func (b *beatLink) Fingerprint(topic string) uint64 {
	return b.p.sketch(b.link, topicOf(topic)).Fingerprint()
}

func (b *beatLink) Pushing(topic string, now time.Time) bool {
	return topic == Main && b.p.tree.Active(now)
}

func (b *beatLink) Omits(topic string) bool { return !b.link.peer.holds(topicOf(topic)) }

// runEngine carries out the engine's pending work.
func (p *process) runEngine() {
	for p.engine.Pending() && p.s.violation == nil {
		ready := p.engine.Ready(p.s.now())
		p.transitions(ready.Transitions)
		for _, c := range ready.Counts {
			p.count(c)
		}
		for _, s := range ready.Close {
			beatsOf(s).close()
		}
		for _, owner := range ready.Open {
			p.engine.Opened() // opening a stream takes no time here
			if b := p.admitBeats(p.linkTo(owner), true); b != nil {
				b.stream = b.link.open(b, (*process).serveBeats)
			}
		}
		for _, s := range ready.Send {
			p.schedule(beatsOf(s).send)
		}
		for _, s := range ready.FindPort {
			s.PortKnown = true
		}
		for _, s := range ready.ProbePort {
			p.probePort(beatsOf(s))
		}
		for _, d := range ready.Dial {
			p.node.Dials++
			p.reach(p.s.byID[d.Owner], func(answer liveness.Answer) { p.engine.Dialled(d.Owner, answer, p.s.now()) })
		}
		if ready.Sign && !p.node.slanders {
			if ready.Accusations != nil {
				p.node.Accusations++
			} else {
				p.node.Refutations++
			}
			p.commitOwn(p.topic[members], ready.Accusations, p.s.now())
		}
	}
}

func (p *process) count(c membership.Count) {
	switch c.Label {
	case "forged":
		p.node.BeatsForged++
	case "asked":
		p.node.Probes++
	case "malformed":
		p.s.fail("node %d holds accusations that do not decode", p.node.index)
	}
}

// beatRound ticks the engine whenever this node's beat is due.
func (p *process) beatRound() {
	now := p.s.now()
	p.transitions(p.engine.Tick(now))
	p.timer(p.engine.NextRound(now).Sub(now), p.beatRound)
}

// admitBeats starts a beat stream on l. It returns nil if the link is gone or the engine does not admit the stream.
func (p *process) admitBeats(l *link, outbound bool) *beatLink {
	if !p.has(l) {
		return nil
	}
	b := &beatLink{p: p, link: l}
	b.Stream = membership.Stream{Peer: l.Peer, Link: b, Salt: l.salt, Resets: p.s.cfg.Resets}
	if !p.engine.Admit(&b.Stream, outbound, p.s.now()) {
		return nil
	}
	l.beats = b
	return b
}

// serveBeats accepts an inbound beat stream. It returns nil if the stream is refused.
func (p *process) serveBeats(st *stream) receiver {
	b := p.admitBeats(st.linkOf(p), false)
	if b == nil {
		return nil
	}
	b.stream = st
	return b
}

func (b *beatLink) close() {
	b.stream.reset(b.link.side)
	if b.link.beats == b {
		b.link.beats = nil
		b.p.unsketch(b.link)
	}
}

// send sends the next frame. It renews the beat chain if that is due.
func (b *beatLink) send() {
	p, now := b.p, b.p.s.now()
	if p.me.MustRenew(now) {
		p.renewChain(now)
		p.commitOwn(p.topic[members], nil, now)
	}
	f := p.engine.Frame(&b.Stream, now)
	if f == nil {
		b.ended(false)
		return
	}
	if p.node.replays {
		f.Beats = p.addOld(f.Beats)
	}
	p.node.Beats++
	p.node.BeatBytes += uint64(b.stream.send(b.link.side, f, len(wire.MarshalBeatFrame(f))))
}

func (b *beatLink) receive(frame any) {
	f, p, l, now := frame.(*wire.BeatFrame), b.p, b.link, b.p.s.now()
	announced := b.announcement(f.Digest)
	if p.engine.Accept(&b.Stream, f, announced, now) != nil {
		b.ended(false)
		return
	}
	if f.Hello != nil {
		l.key = reconcile.LinkKey(p.node.id, l.salt, l.Owner, f.Hello.Salt)
	}
	if announced != nil {
		// A root mismatch means that entries changed along with the digest. They are then pulled.
		_, _, _ = p.receive(p.topic[members], announced, arrival{from: l, by: byBeat, heard: true}, now)
	}
	if p.node.replays {
		p.keep(f.Beats)
	}
	transitions, _, err := p.engine.Receive(&b.Stream, f, now)
	p.transitions(transitions)
	if err != nil {
		b.ended(false)
	}
}

func (b *beatLink) ended(bool) { b.p.engine.Lost(&b.Stream, b.p.s.now()) }

// announcement verifies a signed digest and returns it as an update without entries. It returns nil if signed is nil.
func (b *beatLink) announcement(signed *wire.SignedDigest) (v *wire.Verified) {
	if signed == nil {
		return nil
	}
	digest, err := wire.UnmarshalDigest(signed.Digest)
	if err == nil {
		v, err = b.p.s.verify(b.p.topic[members], &wire.Update{Signed: *signed, Digest: digest, Previous: digest.Version})
	}
	if err != nil {
		b.p.s.fail("node %d announced a digest that does not verify: %v", b.link.peer.index, err)
		return nil
	}
	return v
}
