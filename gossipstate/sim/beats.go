// This file drives the membership engine: it carries out its decisions and moves the frames of beat streams.

package sim

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/membership"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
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
	return b.p.Sketch(b.link.Link, b.p.Topic(topic)).Fingerprint()
}

func (b *beatLink) Pushing(topic string, now time.Time) bool {
	return b.p.Pushing(b.p.Topic(topic), now)
}

func (b *beatLink) Omits(topic string) bool { return b.p.Lists.Omits(b.link.Owner, topic) }

// runEngine carries out the engine's pending work.
func (p *process) runEngine() {
	for p.Engine.Pending() && p.s.violation == nil {
		ready := p.Engine.Ready(p.s.now())
		p.Transitions(ready.Transitions)
		for _, c := range ready.Counts {
			p.count(c)
		}
		for _, s := range ready.Close {
			beatsOf(s).close()
		}
		for _, owner := range ready.Open {
			p.Engine.Opened() // opening a stream takes no time here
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
			p.reach(p.s.byID[d.Owner], func(answer liveness.Answer) { p.Engine.Dialled(d.Owner, answer, p.s.now()) })
		}
		if ready.Sign && !p.node.slanders {
			p.PublishAccusations(ready.Accusations, p.s.now())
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

// admitBeats starts a beat stream on l. It returns nil if the link is gone or the engine does not admit the stream.
func (p *process) admitBeats(l *link, outbound bool) *beatLink {
	if !p.has(l) {
		return nil
	}
	b := &beatLink{p: p, link: l}
	b.Stream = membership.Stream{Peer: l.Peer, Link: b, Salt: l.Salt, Resets: p.s.cfg.Resets}
	if !p.Engine.Admit(&b.Stream, outbound, p.s.now()) {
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
		b.link.dropIdleSketches()
	}
}

// send sends the next frame.
func (b *beatLink) send() {
	p, now := b.p, b.p.s.now()
	f := p.BeatFrame(&b.Stream, now)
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
	if p.Engine.Accept(&b.Stream, f, announced, now) != nil {
		b.ended(false)
		return
	}
	if announced != nil {
		p.spend(1, 0)
	}
	if p.node.replays {
		p.keep(f.Beats)
	}
	if p.ReceiveBeats(l.Link, &b.Stream, f, announced, now) != nil {
		b.ended(false)
	}
}

func (b *beatLink) ended(bool) { b.p.Engine.Lost(&b.Stream, b.p.s.now()) }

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
