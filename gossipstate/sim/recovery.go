// This file holds backups and restores, and a simplified hand-back of the writes that a node has lost.

package sim

import (
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Backup is a copy of a node's disk. The zero Backup is an empty disk.
type Backup struct{ disk disk }

// Backup copies the node's disk as it is now, like a snapshot of its volume.
func (s *Sim) Backup(node int) Backup {
	n := s.nodes[node]
	if n.proc == nil {
		return Backup{n.disk}
	}
	return Backup{n.proc.snapshot()}
}

// Restore kills the node if it is running, and starts it from a backup of its disk.
func (s *Sim) Restore(node int, b Backup) {
	s.Kill(node)
	n := s.nodes[node]
	n.disk, n.lost = b.disk, true
	n.disk.copies = slices.Clone(b.disk.copies)
	n.said.forget()
	n.frozen, n.host = 0, hostUp
	s.start(n)
}

// lacks reports whether this node's state on t is missing writes that it had made under d.
func (p *process) lacks(t *topic, d *wire.Digest) bool {
	own, _, _ := t.state.Digest(p.node.id)
	return own.Lineage != "" && d.Generation != own.Generation && !gossipstate.Includes(&own, d.Generation, d.Version)
}

// handBack gives owner this node's copy of it on t, if a dial gets through. That takes a handshake, a want and the owner's fetch.
func (p *process) handBack(t *topic, owner *node) {
	s := p.s
	s.after(5*s.delay(), p, func() {
		to := owner.proc
		if to == nil || owner.isFrozen() || s.separated(p.node, owner) || !p.admits(owner) {
			return // the next refusal causes another try
		}
		for _, u := range t.state.Updates(wire.Want{Owner: owner.id}, wire.MaxFrame/2) {
			v, err := s.verify(t, &u)
			if err != nil {
				s.fail("node %d hands back an update that does not verify: %v", p.node.index, err)
				return
			}
			p.node.SyncBytes += uint64(len(wire.MarshalUpdate(&u)))
			to.collectLost(to.topic[t.index], v, p.node.id, s.now())
		}
	})
}

// fetchOwn gets the snapshot of this node from the peer that has sent a part of a state which this node lacks.
func (p *process) fetchOwn(t *topic, from *link) {
	if holder := from.peer.proc; holder != nil {
		holder.handBack(holder.topic[t.index], p.node)
	}
}

// collectLost takes a part of a snapshot of this node that a peer hands back.
func (p *process) collectLost(t *topic, v *wire.Verified, from wire.ID, now time.Time) {
	d := &v.Update().Digest
	if p.me.Conflict || p.me.Published && d.Generation > p.me.Generation && !p.moveAbove(d, now) {
		return
	}
	if _, err := t.lost.Add(v, from, now); err != nil {
		p.s.fail("node %d: its own snapshot does not match: %v", p.node.index, err)
	}
	if p.me.Published {
		p.renew(now)
		p.mergeLost(t, now)
	}
}

// mergeLost merges the states that peers have handed back into this node's own.
func (p *process) mergeLost(t *topic, now time.Time) {
	for !p.me.Conflict && p.s.violation == nil {
		own, _, _ := t.state.Digest(p.node.id)
		lost := t.lost.Next(&own)
		if lost == nil {
			return
		}
		wall := p.node.wall(now)
		started := wall.Add(p.began - p.s.clock)
		pending, _, err := t.state.PrepareMerge(p.selfOn(t), lost, p.node.sign, started, wall, p.life.ForgetBefore(now))
		if err != nil {
			return // over the quota; the next hand-back causes another try
		}
		p.node.Merges++
		p.install(t, pending, true, now)
		p.node.said.adopt(t, p.node.id)
	}
}
