// This file publishes, forwards and verifies rumors.

package sim

import (
	"crypto/sha256"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// rumor is one gossipsub message, as its author published it.
type rumor struct {
	number   int
	topic    int
	author   *node
	data     []byte
	at       time.Duration
	verified *wire.Verified // cached result of verification; nil until then, or if caching is off
}

// wakePublisher schedules the sending of this node's changes of t: the first ones at once, then one batch per window.
func (p *process) wakePublisher(t *topic) {
	if t.waking {
		return
	}
	t.waking = true
	p.s.after(max(0, t.quiet.Sub(p.s.now())), p, func() { p.publish(t) })
}

func (p *process) publish(t *topic) {
	t.waking = false
	now := p.s.now()
	if p.s.cfg.NoRumors {
		return
	}
	if now.Before(t.quiet) { // NextMessage has asked for another turn before the window was known
		p.wakePublisher(t)
		return
	}
	p.Meter.Queued(p.cpu.waited, now)
	out := p.NextMessage(t.Topic, now)
	if out.Update == nil {
		t.quiet = now.Add(t.window.Wait(0, 0, out.Window, out.MayBurst, now))
		return
	}
	r := &rumor{number: p.s.rumors, topic: t.index, author: p.node, data: wire.MarshalUpdate(out.Update), at: p.s.clock}
	p.s.rumors++
	p.s.spread.Published++
	if p.s.capture {
		p.s.captured = append(p.s.captured, r)
	}
	if len(r.data) > wire.MaxRumor {
		p.s.fail("node %d published a rumor of %d bytes", p.node.index, len(r.data))
	}
	if out.Push {
		t.quiet = now.Add(max(out.Rest, t.window.Wait(1, 0, out.Window, out.MayBurst, now)))
		p.Push(t.Topic, r.pushed(), out.Update, now)
		return
	}
	t.quiet = now.Add(t.window.Wait(policy.RumorLoad(out.Update, len(r.data)), 0, out.Window, out.MayBurst, now))
	t.seen.add(r.number)
	p.forward(r, nil, 0)
}

// forward sends r over every link except the one on which it arrived. hops is the number of hops so far.
func (p *process) forward(r *rumor, from *link, hops int) {
	for _, l := range p.links {
		if l != from && l.takes(r) {
			l.sendRumor(r, hops+1)
		}
	}
}

// takes reports whether gossipsub would send r over l, which may be nil.
func (l *link) takes(r *rumor) bool {
	return l != nil && l.inOverlay() && l.peer != r.author && l.peer.holds(r.topic)
}

// sendRumor sends r over l, where it may be lost or duplicated at random.
func (l *link) sendRumor(r *rumor, hops int) {
	p := l.conn.procs[l.side]
	s := p.s
	p.node.Rumors++
	p.node.RumorBytes += uint64(len(r.data))
	s.note(uint64(r.number))
	if s.separated(p.node, l.peer) || s.chance(s.cfg.Loss) {
		return
	}
	if l.conn.procs[l.other()].topic[r.topic].seen.has(r.number) {
		s.spread.Redundant++ // the peer has seen it already, so skip the delivery
	} else {
		l.deliver(r, hops, false)
	}
	if s.chance(s.cfg.Duplicate) {
		l.deliver(r, hops, true)
	}
}

// deliver schedules the arrival of r at the peer. If again is set, r bypasses the peer's cache of seen messages.
func (l *link) deliver(r *rumor, hops int, again bool) {
	to := l.conn.procs[l.other()]
	l.conn.edge.s.after(l.conn.edge.transit(l.side, len(r.data)), to, func() {
		if back := l.conn.links[l.other()]; l.conn.up[l.other()] {
			to.rumorCame(back, r, hops, again)
		}
	})
}

// replay ends the capture and makes the node, which must be running, resend each captured rumor to all its peers. The rumors keep their
// order, are sent at speed times their original rate, and bypass the cache of seen messages. Replay returns how many messages will be
// sent and how long that takes.
func (s *Sim) replay(node int, speed float64) (sent int, takes time.Duration) {
	s.capture = false
	p := s.nodes[node].proc
	for _, r := range s.captured {
		takes = time.Duration(float64(r.at-s.captured[0].at) / speed)
		for _, l := range p.links {
			if l != nil {
				sent++
				s.after(takes, p, func() { l.deliver(r, 1, true) })
			}
		}
	}
	return sent, takes
}

// rumorCame handles a received rumor, and forwards it if the validator accepts it. again is as for deliver.
func (p *process) rumorCame(from *link, r *rumor, hops int, again bool) {
	t := p.topic[r.topic]
	if fresh := t.seen.add(r.number); !fresh && !again {
		p.s.spread.Redundant++
		return
	} else if fresh {
		p.s.spread.count(hops, p.s.clock-r.at)
	}
	p.spend(1, 0) // pubsub verifies its own signature
	v, err := p.s.verifyRumor(t, r)
	if err != nil || v.Update().Digest.Owner != r.author.id || v.Update().More {
		p.s.fail("node %d published a rumor that does not verify: %v", r.author.index, err)
		return
	}
	if held, _, _ := t.State.Digest(r.author.id); v.Update().Digest.Compare(&held) > 0 {
		p.spend(1, len(v.Update().Entries))
	}
	if p.ReceiveRumor(t.Topic, v, from.Owner, p.s.now()) {
		p.forward(r, from, hops)
	}
}

// verifyRumor decodes and verifies r. With Config.VerifyOnce, it does so only once for all nodes.
func (s *Sim) verifyRumor(t *topic, r *rumor) (*wire.Verified, error) {
	if r.verified != nil {
		return r.verified, nil
	}
	v, err := verifyBytes(t, r.data)
	if err == nil && s.cfg.VerifyOnce {
		r.verified = v
	}
	return v, err
}

// maxVerified bounds the cache of verified updates. The cache is cleared when it is full.
const maxVerified = 1 << 16

// verify encodes, decodes and verifies u, as every receiver does. With Config.VerifyOnce, it skips the verification if
// the same bytes were already verified on the topic.
func (s *Sim) verify(t *topic, u *wire.Update) (*wire.Verified, error) {
	return s.verifyEncoded(t, wire.MarshalUpdate(u))
}

func (s *Sim) verifyEncoded(t *topic, data []byte) (*wire.Verified, error) {
	if !s.cfg.VerifyOnce {
		return verifyBytes(t, data)
	}
	key := sha256.Sum256(append(data[:len(data):len(data)], byte(t.index)))
	if v := s.verified[key]; v != nil {
		return v, nil
	}
	v, err := verifyBytes(t, data)
	if err != nil {
		return nil, err
	}
	if len(s.verified) >= maxVerified {
		clear(s.verified)
	}
	s.verified[key] = v
	return v, nil
}

func verifyBytes(t *topic, data []byte) (*wire.Verified, error) {
	u, err := wire.UnmarshalUpdate(data)
	if err != nil {
		return nil, err
	}
	v, err := wire.Verify(t.Domain, u)
	return &v, err
}
