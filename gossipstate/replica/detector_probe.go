// This file carries out probes: those that this node makes before it accuses a member, those that neighbours request, and those that
// follow a late beat or a broken beat stream.

package replica

import (
	"context"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	portLearnDelay = 2 * time.Second  // after a beat stream begins; nodes that start together are busy at first
	portLearnRetry = 30 * time.Second // after no port was found
)

// dialPurpose says what the result of a dial is used for.
type dialPurpose int

const (
	dialBeforeAccusing dialPurpose = iota // this node's failure detector asked for it
	dialForNeighbour                      // a neighbour sent a probe
	dialLostNeighbour                     // a neighbour's connection broke
)

// dialRequest is a request to find out whether a member is running.
type dialRequest struct {
	purpose dialPurpose
	owner   gossipstate.ID
	until   time.Time           // after this the result is Unreachable
	port    multiaddr.Multiaddr // where the member is known to listen; nil if unknown

	// For dialForNeighbour: the neighbour, and the stream on which it asked.
	asker  *link
	stream *beatLink
}

type dialResult struct {
	dialRequest
	answer liveness.Answer
	at     time.Time
}

var dialLabels = map[liveness.Answer]string{
	liveness.Reached: "reached", liveness.PortRefused: "port_refused", liveness.Unreachable: "unreachable",
}

// requestDial registers q for a member in the given generation. start reports whether a new dial is needed; otherwise q shares a running
// or recent one. If ok is false, too many dials are running and q gets no result.
func (d *detector) requestDial(q dialRequest, generation gossipstate.Generation, now time.Time) (start, ok bool) {
	return d.dials.Ask(liveness.Inquiry{
		Owner: q.owner, Generation: generation, ForNeighbour: q.purpose == dialForNeighbour, Until: q.until,
		Tell: func(answer liveness.Answer, at time.Time) { d.results = append(d.results, dialResult{q, answer, at}) },
	}, now)
}

// takeResults removes and returns the results of dials that have ended or are overdue.
func (d *detector) takeResults() []dialResult {
	results := d.results
	d.results = nil
	return results
}

// answered records that an answer to a probe was queued, so that it is sent soon, or counts that the queue was full.
func (d *detector) answered(queued bool, c *counters) {
	if !queued {
		c.one(CountProbe, "unanswered")
	}
	d.dirty = true
}

// dial starts or joins a dial of a member. It returns false if too many dials are running.
func (t *loop) dial(q dialRequest, now time.Time) bool {
	proof, _ := t.live.Proof(q.owner)
	start, ok := t.detector.requestDial(q, proof.Generation, now)
	if !start {
		t.deliverDials() // a recent result is available at once
		return ok
	}
	p, signed := PeerOf(q.owner), t.owners().signedAddrs(q.owner)
	return t.tasks.spawn(func(ctx context.Context) {
		answer := t.r.prober.Reach(ctx, p, t.r.prober.Dialable(p, signed), q.port)
		t.r.do(ctx, func(t *loop) {
			t.r.counters.one(CountProbe, dialLabels[answer])
			t.detector.dials.Ended(q.owner, answer, time.Now())
			t.deliverDials()
		})
	})
}

// deliverDials passes the results of dials to the failure detector, or to the neighbours that asked for them.
func (t *loop) deliverDials() {
	for _, r := range t.detector.takeResults() {
		switch r.purpose {
		case dialBeforeAccusing:
			t.transitions(t.live.Probed(r.owner, t.r.self, r.answer, r.at))
		case dialForNeighbour:
			if r.asker.beats == r.stream {
				t.detector.answered(r.stream.talk.Answer(r.owner, r.answer == liveness.Reached), &t.r.counters)
			}
		case dialLostNeighbour:
			t.reportLoss(r.owner, r.answer.Loss())
		}
	}
}

// sendProbes sends the probes that the failure detector wants before it accuses members.
func (t *loop) sendProbes(now time.Time) {
	for _, p := range t.live.Probes() {
		for _, via := range p.Via {
			if l := t.links[PeerOf(via)]; l != nil && l.beats != nil && l.beats.talk.Ask(p.Question) {
				t.r.counters.one(CountProbe, "asked")
			} else {
				t.r.counters.one(CountProbe, "unasked")
			}
		}
		q := dialRequest{purpose: dialBeforeAccusing, owner: p.Owner, until: p.Deadline, port: t.links[PeerOf(p.Owner)].listenPort()}
		if p.Dial && !t.dial(q, now) {
			t.r.counters.one(CountProbe, "busy")
		}
	}
}

// answerProbes answers a neighbour's probes with a newer beat, or with the result of a dial. A probe that is refused gets a negative
// answer, so that the neighbour knows that it was heard.
func (t *loop) answerProbes(l *link, probes []wire.BeatProbe, now time.Time) {
	for i := range probes {
		owner := probes[i].Owner
		if known, queued := l.beats.talk.AnswerBeat(&probes[i], t.me.newestBeat(t.live, wire.Members, owner, now)); known {
			t.r.counters.one(CountProbe, "answered_by_beat")
			t.detector.answered(queued, &t.r.counters)
			continue
		}
		refusal := l.probeRefusal(t.owners(), owner, now)
		if refusal == "" && !t.dial(dialRequest{
			purpose: dialForNeighbour, owner: owner, until: now.Add(liveness.AskedTimeout), port: t.links[PeerOf(owner)].listenPort(),
			asker: l, stream: l.beats,
		}, now) {
			refusal = "busy_asked"
		}
		if refusal != "" {
			t.r.counters.one(CountProbe, refusal)
			t.detector.answered(l.beats.talk.Answer(owner, false), &t.r.counters)
		}
	}
}

// probeRefusal returns the reason not to dial owner for this neighbour, or "" if there is none. A neighbour can only make this node dial
// a known member, and only at addresses that the member has signed or that this node would use anyway.
func (l *link) probeRefusal(v ownerView, owner gossipstate.ID, now time.Time) string {
	switch status := v.live.Status(owner); {
	case owner == v.self || owner == l.owner || status == 0 || status == liveness.Left:
		return "no_member"
	case !l.asked.AllowN(now, 1):
		return "over_rate"
	}
	return ""
}

// sendIfUrgent wakes the sender of the stream to neighbour if there is a frame that should not wait for this node's next beat. Above the
// rate limit, the frame waits for the next tick or beat.
func (b *beatLink) sendIfUrgent(live *liveness.Table, neighbour gossipstate.ID, now time.Time) {
	if len(b.sendNow) == 0 && (b.talk.Waits() || live.Urgent(neighbour)) && b.extra.AllowN(now, 1) {
		b.sendNow <- struct{}{}
	}
}

// neighbourLost tells the failure detector that l's beat stream has broken, and finds out why. If the neighbour is still connected, it
// has only closed the stream. Otherwise it is dialled.
func (t *loop) neighbourLost(l *link) {
	if l.beats == nil {
		return
	}
	p, owner, port := l.peer, l.owner, l.beats.port
	l.BeatsLost(time.Now())
	t.endBeats(l, liveness.ConnectionLost)
	connected := func() bool { return t.r.host.Network().Connectedness(p) != network.NotConnected }
	redial := func() {
		now := time.Now()
		if !t.dial(dialRequest{purpose: dialLostNeighbour, owner: owner, until: now.Add(2 * liveness.DialTimeout), port: port}, now) {
			t.r.counters.one(CountProbe, "busy") // a failure is then detected by the neighbour's silence
		}
	}
	if !connected() {
		redial()
		return
	}
	t.tasks.spawn(func(ctx context.Context) {
		select {
		case <-ctx.Done():
			return
		case <-time.After(policy.ProbeSettle):
		}
		t.r.do(ctx, func(t *loop) {
			if connected() {
				t.reportLoss(owner, liveness.Released)
			} else {
				redial()
			}
		})
	})
}

// endBeats closes l's beat stream. why is ConnectionLost if the cause is not known yet.
func (t *loop) endBeats(l *link, why liveness.Loss) {
	t.neighbours.Ended(t.view(time.Now()), l.Peer)
	t.tasks.resetStream(l.beats.stream)
	l.beats = nil
	t.r.host.ConnManager().Unprotect(l.peer, beatService)
	t.transitions(t.live.NeighbourDown(l.owner, liveness.ConnectionLost, time.Now()))
	if why != liveness.ConnectionLost {
		t.transitions(t.live.NeighbourDown(l.owner, why, time.Now()))
	}
}

// resetStream resets s in the background. The loop must not wait for it, because a peer that reads nothing can block even a reset.
func (ts *tasks) resetStream(s network.Stream) { ts.spawn(func(context.Context) { s.Reset() }) }

// reportLoss tells the failure detector why a neighbour was lost, unless it has a new beat stream by now.
func (t *loop) reportLoss(owner gossipstate.ID, why liveness.Loss) {
	if l := t.links[PeerOf(owner)]; l == nil || l.beats == nil {
		t.transitions(t.live.NeighbourDown(owner, why, time.Now()))
	}
}

// A QUIC connection shows no sign that the peer's process was killed, but the peer's TCP port refuses connections. A refusal is trusted
// only at a port where the neighbour was seen to listen. Many addresses that a member signs lead to a different host from here, or to
// none, and always refuse.

// listenPort returns the TCP address at which the neighbour is known to listen, or nil. l may be nil.
func (l *link) listenPort() multiaddr.Multiaddr {
	if l == nil || l.beats == nil {
		return nil
	}
	return l.beats.port
}

// mayProbePort reports whether a late beat would be a reason to probe the neighbour's port now.
func (b *beatLink) mayProbePort(now time.Time) bool {
	return b.port != nil && !b.resets && now.Sub(b.knocked) >= 2*b.Interval
}

// portProbeDelay returns how long after the neighbour's last frame its port is probed.
func (b *beatLink) portProbeDelay() time.Duration { return b.Interval * 5 / 4 }

// checkPorts looks for the TCP ports of neighbours whose beats are on time, and probes the ports of those whose beat is late. Most late
// neighbours are still running, so this probe is only a TCP connection. If beats stay missing, a full dial shows who is listening.
func (t *loop) checkPorts(now time.Time) {
	for _, l := range t.links {
		switch b := l.beats; {
		case b == nil:
		case b.port == nil && !now.Before(b.learnAt) && !b.Late(now):
			b.learnAt = now.Add(portLearnRetry)
			p, signed := l.peer, t.owners().signedAddrs(l.owner)
			t.tasks.spawn(func(ctx context.Context) {
				if port := t.r.prober.ListenAddr(ctx, p, t.r.prober.Dialable(p, signed)); port != nil {
					t.r.do(ctx, func(*loop) { b.port = port })
				}
			})
		case b.mayProbePort(now) && now.Sub(b.Heard) >= b.portProbeDelay():
			t.probePort(l, now)
		}
	}
}

// probePort tests whether a neighbour's port refuses connections. mayProbePort must hold.
func (t *loop) probePort(l *link, now time.Time) {
	b := l.beats
	b.knocked = now
	port, heard := b.port, b.Heard
	t.tasks.spawn(func(ctx context.Context) {
		if t.r.prober.Refuses(ctx, port) {
			t.r.do(ctx, func(t *loop) { t.portRefused(l, b, heard) })
		}
	})
}

// Probe tells the failure detector that a layer has missed a message of member. If the member is a neighbour with a known TCP port, the
// detector tests that port now instead of when the next beat is late. Probe does not wait for the result, and repeated calls are rate
// limited. Errors: ErrStopped and that of ctx.
func (r *Replica) Probe(ctx context.Context, member peer.ID) error {
	return r.do(ctx, func(t *loop) {
		if l, now := t.links[member], time.Now(); l != nil && l.beats != nil && l.beats.mayProbePort(now) {
			t.probePort(l, now)
		}
	})
}

// portRefused ends the beat stream b after the neighbour's port refused a connection. It does nothing if a frame has arrived since
// heard, or if a restarted neighbour has replaced the stream.
func (t *loop) portRefused(l *link, b *beatLink, heard time.Time) {
	if l.beats == b && b.Heard.Equal(heard) {
		t.r.counters.one(CountProbe, "knock_refused")
		t.endBeats(l, liveness.RedialRefused) // the connection has not noticed the failure yet
	}
}
