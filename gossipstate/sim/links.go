// This file tracks a process's connected peers and runs the syncs that policy.Syncs schedules.

package sim

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// linkState is the protocol state of a link.
type linkState struct {
	*policy.Peer
	salt     wire.Salt                 // this node's half of the link key
	key      reconcile.Key             // zero until the peer's salt is known
	sketches [topics]*reconcile.Sketch // created on first use, and kept while a beat stream or a session runs
	sessions int                       // running sessions
	beats    *beatLink                 // nil unless a beat stream is running
	pushes   *stream                   // this node's push stream; nil unless it is open
}

// view returns the input of the decisions in package policy.
func (p *process) view() policy.View {
	return policy.View{Now: p.s.now(), Peers: p.peers, Lived: p.live.Lived, Established: p.established}
}

// established reports whether owner has priority over new owners.
func (p *process) established(owner wire.ID) bool {
	return owner == p.node.id || p.admission.Established(p.live.Lived(owner), p.s.now())
}

// connected makes the link of a new connection and has it synced.
func (p *process) connected(e *edge, c *conn, side int) *link {
	peer := e.nodes[1-side]
	l := &link{conn: c, side: side, peer: peer}
	l.Peer = policy.NewPeer(peer.id)
	l.TakesBeats = !peer.follows
	for i := range l.salt {
		l.salt[i] = byte(p.rng.Uint32())
	}
	p.peers.Add(l.Peer)
	p.syncs.Connected(l.Peer, p.me.Published, p.s.now())
	p.links[e.at[side]] = l
	return l
}

func (p *process) disconnected(l *link) {
	if p.has(l) {
		p.links[l.conn.edge.at[l.side]] = nil
		p.peers.Remove(l.Owner)
		p.tree.Lost(l.Owner, p.s.now())
		if l.beats != nil {
			l.beats.ended(false)
		}
	}
}

// has reports whether l is the link of its edge now.
func (p *process) has(l *link) bool { return l != nil && p.links[l.conn.edge.at[l.side]] == l }

// dueSyncs starts the next sync, if one is due.
func (p *process) dueSyncs() {
	if peer := p.syncs.Due(p.view()); peer != nil {
		p.runSync(p.linkTo(peer.Owner))
	}
}

// runSync runs one sync with l. The first one that succeeds lets the node publish itself.
func (p *process) runSync(l *link) {
	p.startSession(l, &session{done: func(result policy.SessionResult) {
		switch {
		case !result.OK:
			p.node.SyncsFailed++
		case result.Repaired > 0:
			p.node.SyncsRepaired++
		default:
			p.node.SyncsEqual++
		}
		first := result.OK && !p.syncs.Succeeded()
		if p.syncs.Done(p.view(), l.Peer, result) {
			p.runSync(l)
		}
		if first {
			p.publishSelf()
		}
		p.dueSyncs()
	}})
}

// age is how long ago owner proved that it lives; 0 for this node.
func (p *process) age(owner wire.ID) time.Duration {
	if owner == p.node.id {
		return 0
	}
	heard := p.live.Heard(owner)
	if heard.IsZero() {
		return p.s.cfg.Liveness.ForgetAfter / 2
	}
	return max(0, p.s.now().Sub(heard))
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
