// This file carries out what the membership engine decides.

package replica

import (
	"context"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/membership"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

// runEngine carries out the engine's pending work.
func (t *loop) runEngine(now time.Time) {
	for t.holder.Engine.Pending() {
		ready := t.holder.Engine.Ready(now)
		t.holder.Transitions(ready.Transitions)
		for _, c := range ready.Counts {
			t.r.counters.one(c.Name, c.Label)
		}
		for _, s := range ready.Close {
			beatsOf(s).close()
		}
		for _, owner := range ready.Open {
			t.tasks.spawn(func(ctx context.Context) { t.r.openBeats(ctx, PeerOf(owner)) })
		}
		wakeSenders(ready.Send)
		t.r.startProbes(t.tasks, t.view, &ready)
		if ready.Sign {
			t.holder.PublishAccusations(ready.Accusations, now)
		}
	}
}

// startProbes starts the dials of ready. Each reports its result to the engine.
func (r *Replica) startProbes(tasks *tasks, view *holder.View, ready *membership.Ready) {
	for _, s := range ready.FindPort {
		b, signed := beatsOf(s), signedAddrs(view, s.Peer.Owner)
		tasks.spawn(func(ctx context.Context) {
			if port := r.prober.ListenAddr(ctx, b.link.peer, r.prober.Dialable(b.link.peer, signed)); port != nil {
				r.do(ctx, func(*loop) { b.port, b.PortKnown = port, true })
			}
		})
	}
	for _, s := range ready.ProbePort {
		port := beatsOf(s).port
		tasks.spawn(func(ctx context.Context) {
			if r.prober.Refuses(ctx, port) {
				r.do(ctx, func(t *loop) { t.holder.Transitions(t.holder.Engine.PortRefused(s, time.Now())) })
			}
		})
	}
	for _, d := range ready.Dial {
		p, signed := PeerOf(d.Owner), signedAddrs(view, d.Owner)
		r.silence.Missed(p)
		var port multiaddr.Multiaddr
		if d.Stream != nil {
			port = beatsOf(d.Stream).port
		}
		tasks.spawn(func(ctx context.Context) {
			answer := r.prober.Reach(ctx, p, r.prober.Dialable(p, signed), port)
			r.do(ctx, func(t *loop) { t.holder.Engine.Dialled(d.Owner, answer, time.Now()) })
		})
	}
}

// Probe tells the failure detector that a layer has missed a message of member. If the member is a neighbour with a known TCP port, the
// detector tests that port now instead of when the next beat is late. Probe does not wait for the result, and repeated calls are rate
// limited. Errors: ErrStopped and that of ctx.
func (r *Replica) Probe(ctx context.Context, member peer.ID) error {
	return r.do(ctx, func(t *loop) {
		if l := t.links[member]; l != nil && l.beats != nil {
			t.holder.Engine.ProbePort(&l.beats.Stream, time.Now())
		}
	})
}

// setDetector copies the failure detector's counts of accusations and of dropped work.
func (c *counters) setDetector(n liveness.Counters) {
	c.set(CountAccusation, "early", n.AccusationsEarly)
	c.set(CountAccusation, "false", n.AccusationsFalse)
	c.set(CountAccusation, "unlisted", n.AccusationsFull)
	c.set(CountAccusation, "accuser_ignored", n.AccusersIgnored)
	c.set(CountAccusation, "accuser_unknown", n.AccusersUnknown)
	c.set(CountProbe, "put_off", n.ProbesFull)
	c.set(CountBeat, "refutation_dropped", n.UrgentDropped)
}
