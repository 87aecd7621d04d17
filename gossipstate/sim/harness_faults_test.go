// This file holds the faults that only tests apply.

package sim

import (
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/syncer"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// setBandwidth limits all that a node sends and receives, in bytes per second. 0 removes a limit. Frames wait in an unbounded
// queue; packet headers and compression are not modelled.
func (s *Sim) setBandwidth(node, up, down int) {
	s.nodes[node].uplink.rate, s.nodes[node].downlink.rate = up, down
}

// setCPU sets the node's processing times from now on, also across restarts. Work that arrives while the node is busy waits in a queue.
// Timers bypass that queue, as they do in the Go scheduler. Negative times count as 0.
func (s *Sim) setCPU(node int, cpu cpuModel) {
	s.nodes[node].costs = cpuModel{max(cpu.Event, 0), max(cpu.Signature, 0), max(cpu.Entry, 0)}
}

// Backup is a copy of a node's disk. The zero Backup is an empty disk.
type Backup struct{ disk volume }

// backupDisk copies the node's disk as it is now, like a snapshot of its volume.
func (s *Sim) backupDisk(node int) Backup { return Backup{s.nodes[node].disk.clone()} }

// Restore kills the node if it is running, and starts it from a backup of its disk.
func (s *Sim) Restore(node int, b Backup) {
	s.Kill(node)
	n := s.nodes[node]
	n.disk, n.lost = b.disk.clone(), true
	s.Restart(node, false)
}

func (v volume) clone() volume {
	for i := range v.copies {
		v.copies[i] = slices.Clone(v.copies[i])
	}
	v.notes, v.records = slices.Clone(v.notes), maps.Clone(v.records)
	return v
}

// accuseFalsely makes the node falsely accuse all honest members in turn from now on, citing the newest proof of life that it knows of each.
func (s *Sim) accuseFalsely(node int) { s.nodes[node].slanders = true }

// replayBeats makes the node add old beats that it has received to every frame of its beat streams.
func (s *Sim) replayBeats(node int) { s.nodes[node].replays = true }

// Replace kills the node and starts one with a new identity and an empty disk on the same machine. It returns the new node. The old one
// stays down permanently.
func (s *Sim) Replace(node int) int {
	s.Kill(node)
	old := s.nodes[node]
	old.disk, old.host = volume{}, hostAnothers // the disk is never read again
	n := s.add(old.follows)
	n.edges, old.edges = old.edges, nil
	for _, e := range n.edges {
		e.nodes[e.side(old)] = n
	}
	if s.sides != nil {
		s.sides = append(s.sides, s.sides[node])
	}
	s.start(n)
	return n.index
}

// freezeNode suspends the node's process for d, as SIGSTOP does. Messages that arrive meanwhile are queued.
func (s *Sim) freezeNode(node int, d time.Duration) {
	n := s.nodes[node]
	n.frozen = max(n.frozen, s.clock+d)
	n.since = n.frozen
}

// setWallClock sets the offset of the node's wall clock from the true time. A negative offset makes the clock run behind.
func (s *Sim) setWallClock(node int, ahead time.Duration) {
	s.nodes[node].ahead = ahead
	if p := s.nodes[node].proc; p != nil && p.Me.Beating() {
		s.after(0, p, func() { p.RenewBeats(s.now()) }) // the new chain shows the clock to the peers
	}
}

// leaveNetwork shuts the node down gracefully, as SIGTERM does. It announces its departure and syncs with its peers until three have confirmed
// it, all have been tried, or 5 s have passed.
func (s *Sim) leaveNetwork(node int) {
	p := s.nodes[node].proc
	if p == nil || p.leaving != nil {
		return
	}
	p.leaving = &leaving{}
	if !p.Me.Published { // it is a follower or has never published, so no peer knows it
		p.stop(true)
		return
	}
	_ = p.PublishLeaving(s.now()) // if its disk fails, the peers see it die instead
	for _, l := range p.links {
		if l != nil {
			p.leaving.asked++
		}
	}
	s.after(policy.LeaveTimeout, p, func() { p.stop(true) })
	last, _, _ := p.topic[members].State.Digest(p.node.id)
	for _, l := range p.links {
		if l != nil {
			p.tellLeaving(l, last.Version)
		}
	}
	p.leftAlone()
}

// tellLeaving syncs with a peer, and asks whether the peer holds this node's last version on members.
func (p *process) tellLeaving(l *link, last wire.Version) {
	p.openSession(l, p.node.topics(), func(s *session) {
		s.syncAll(func() {
			s.send(&wire.SyncFrame{Wants: &wire.SyncWants{Topic: wire.Members, Wants: []wire.Want{{Owner: p.Self}}, Digests: true}})
			m := syncer.ReceiveItems(wire.Members)
			s.run(m, func() { s.finish(len(m.Items.Items) == 1 && m.Items.Items[0].Version >= last) })
		})
	}, p.told)
}

func (p *process) told(_ *holder.Sync, ok bool) {
	p.leaving.ended++
	if ok {
		p.leaving.told++
	}
	p.leftAlone()
}

// leftAlone stops the process once enough peers have confirmed its departure, or all have been tried.
func (p *process) leftAlone() {
	if l := p.leaving; p.running() && (l.told >= policy.LeavePeers || l.ended >= l.asked) {
		p.s.after(0, p, func() { p.stop(true) })
	}
}
