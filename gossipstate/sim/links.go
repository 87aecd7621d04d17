// This file tracks a process's connected peers and runs the syncs and pulls that the holder schedules.

package sim

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/syncer"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// linkState is the protocol state of a link.
type linkState struct {
	*holder.Link
	sessions int       // running sessions
	beats    *beatLink // nil unless a beat stream is running
	pushes   *stream   // this node's push stream; nil unless it is open
}

// connected creates the link for a new connection, and schedules a sync on it.
func (p *process) connected(e *edge, c *conn, side int) *link {
	peer := e.nodes[1-side]
	l := &link{conn: c, side: side, peer: peer}
	var salt wire.Salt
	for i := range salt {
		salt[i] = byte(p.rng.Uint32())
	}
	l.Link = p.AddLink(peer.id, salt)
	l.TakesBeats = !peer.follows && l.inOverlay()
	p.Syncs.Connected(l.Peer, p.Me.Published, p.s.now())
	p.links[e.at[side]] = l
	p.setTimer()
	return l
}

func (p *process) disconnected(l *link) {
	if p.has(l) {
		p.links[l.conn.edge.at[l.side]] = nil
		p.RemoveLink(l.Link)
		p.losePushes(l)
		if l.beats != nil {
			l.beats.ended(false)
		}
	}
}

// has reports whether l is the link of its edge now.
func (p *process) has(l *link) bool { return l != nil && p.links[l.conn.edge.at[l.side]] == l }

// dueSyncs starts the next sync, if one is due.
func (p *process) dueSyncs() {
	if peer := p.Syncs.Due(p.PolicyView(p.s.now())); peer != nil {
		p.runSync(p.linkTo(peer.Owner))
	}
}

// runSync runs one sync with l. The first one that succeeds lets the node publish itself.
func (p *process) runSync(l *link) {
	p.openSession(l, p.node.topics(), func(s *session) { s.syncAll(s.succeed) }, func(s *holder.Sync, ok bool) {
		switch {
		case !ok:
			p.node.SyncsFailed++
		case s.Result(ok).Repaired > 0:
			p.node.SyncsRepaired++
		default:
			p.node.SyncsEqual++
		}
		if p.SyncEnded(l.Link, s, ok, false, p.s.now()) {
			p.runSync(l)
		}
		if ok && !p.Me.Published {
			p.s.after(0, p, p.publishSelf)
		}
		p.s.after(0, p, p.dueSyncs)
	})
}

// duePulls starts the pulls that are due. Only a recovery pull dials its peer.
func (p *process) duePulls(now time.Time) {
	for _, due := range p.PullsDue(now) {
		p.node.Pulls++
		var handshake time.Duration
		if due.Recovery && p.linkTo(due.From) == nil {
			handshake = p.s.dial(p.node, p.s.byID[due.From])
		}
		p.s.after(handshake, p, func() {
			p.pull(due.From, due.Topic, []wire.Want{due.Want}, func(result policy.SessionResult) { p.PullEnded(due, result, p.s.now()) })
		})
	}
}

// pull requests wants from a peer, and fails at once if that is not connected or lacks the topic.
func (p *process) pull(from wire.ID, topic string, wants []wire.Want, done func(policy.SessionResult)) {
	l := p.linkTo(from)
	if l == nil || !l.peer.holds(topicOf(topic)) {
		done(policy.SessionResult{})
		return
	}
	run := func(s *session) { s.run(syncer.Pull(s.Sync, topic, wants), s.succeed) }
	p.openSession(l, nil, run, func(s *holder.Sync, ok bool) { done(s.Result(ok)) })
}

// dropIdleSketches frees sketches that a replica would keep. Among thousands of nodes they would take most of the memory.
func (l *link) dropIdleSketches() {
	if l.beats == nil && l.sessions == 0 {
		l.DropSketches()
	}
}

// linkTo is the link to owner, nil when it is not connected.
func (p *process) linkTo(owner wire.ID) *link {
	for _, l := range p.links {
		if l != nil && l.Owner == owner {
			return l
		}
	}
	return nil
}
