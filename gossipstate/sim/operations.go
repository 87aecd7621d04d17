// This file holds the writes and the faults that a test can apply to a node.

package sim

import (
	"errors"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/syncer"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// errNotRunning means that the node is down, has not published itself yet, is leaving, or has stopped writing because another
// process uses its identity.
var errNotRunning = errors.New("sim: the node cannot write now")

// Set writes key in the node's own namespace on the topic main. It returns errNotRunning or an error of gossipstate.State.Prepare.
func (s *Sim) Set(node int, key, value string) error {
	return s.Write(node, gossipstate.Mutation{Key: key, Value: []byte(value)})
}

// Delete removes key, whichever node wrote it. It returns the errors of Set, or gossipstate.ErrNotFound if the node does not know the
// key.
func (s *Sim) Delete(node int, key string) error {
	return s.Write(node, gossipstate.Mutation{Key: key, Delete: true})
}

// Write applies mutations on Main as one change of the node's own namespace.
func (s *Sim) Write(node int, mutations ...gossipstate.Mutation) error {
	p := s.nodes[node].proc
	if p == nil || !p.Me.Writable() || p.leaving != nil || s.nodes[node].isFrozen() {
		return errNotRunning
	}
	if err := p.CheckWrite(mainTopicName, mutations); err != nil {
		return err
	}
	return p.Write(p.Topic(mainTopicName), mutations, s.now())
}

// Kill ends the node's process immediately. Its disk keeps its own writes, and the state of others up to a few seconds earlier. Kill does
// nothing if the node is down.
func (s *Sim) Kill(node int) {
	if p := s.nodes[node].proc; p != nil {
		p.stop(false)
	}
}

// Vanish kills the node together with its machine, so that dials time out instead of being refused.
func (s *Sim) Vanish(node int) {
	s.Kill(node)
	s.nodes[node].host = hostGone
}

// accuseFalsely makes the node falsely accuse all honest members in turn from now on, citing the newest proof of life that it knows of each.
func (s *Sim) accuseFalsely(node int) { s.nodes[node].slanders = true }

// replayBeats makes the node add old beats that it has received to every frame of its beat streams.
func (s *Sim) replayBeats(node int) { s.nodes[node].replays = true }

// Restart kills the node if it is running and starts it again. If lostStore is set, it starts with an empty disk.
func (s *Sim) Restart(node int, lostStore bool) {
	s.Kill(node)
	n := s.nodes[node]
	if lostStore {
		n.disk = volume{}
		n.lost = true
	}
	n.frozen, n.host = 0, hostUp
	s.start(n)
}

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

// leaving is a process that is about to stop.
type leaving struct {
	told, asked, ended int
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
