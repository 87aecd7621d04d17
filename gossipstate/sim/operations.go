// This file holds the writes and the faults that a test can apply to a node.

package sim

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Set writes key in the node's own namespace on Main. It returns ErrNotRunning or an error of gossipstate.State.Prepare.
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
	if p == nil || p.leaving != nil || s.nodes[node].isFrozen() {
		return ErrNotRunning
	}
	return p.commit(p.topic[mainTopic], mutations, s.now())
}

// Kill ends the node's process immediately. Its disk keeps its own writes, and the state of others up to a second earlier. Kill does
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

// Slander makes the node falsely accuse all honest members in turn from now on, citing the newest proof of life that it knows of each.
func (s *Sim) Slander(node int) { s.nodes[node].slanders = true }

// ReplayBeats makes the node add old beats that it has received to every frame of its beat streams.
func (s *Sim) ReplayBeats(node int) { s.nodes[node].replays = true }

// Restart kills the node if it is running and starts it again. If lostStore is set, it starts with an empty disk.
func (s *Sim) Restart(node int, lostStore bool) {
	s.Kill(node)
	n := s.nodes[node]
	if lostStore {
		n.disk = disk{}
		n.said.forget()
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
	old.disk, old.host = disk{}, hostAnothers // nobody reads the disk again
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

// Freeze suspends the node's process for d, as SIGSTOP does. Messages that arrive meanwhile are queued.
func (s *Sim) Freeze(node int, d time.Duration) {
	n := s.nodes[node]
	n.frozen = max(n.frozen, s.clock+d)
	n.since = n.frozen
}

// SetClock sets the offset of the node's wall clock from the true time. A negative offset makes the clock run behind.
func (s *Sim) SetClock(node int, ahead time.Duration) { s.nodes[node].ahead = ahead }

// leaving is a process that is about to stop.
type leaving struct {
	told, asked, ended int
}

// Leave shuts the node down gracefully, as SIGTERM does. It announces its departure and syncs with its peers until three have confirmed
// it, all have been tried, or 5 s have passed.
func (s *Sim) Leave(node int) {
	p := s.nodes[node].proc
	if p == nil || p.leaving != nil {
		return
	}
	p.leaving = &leaving{}
	if !p.me.Published { // nor a follower: nobody knows of it
		p.stop(true)
		return
	}
	p.me.Status = wire.Leaving
	p.commitOwn(p.topic[members], p.engine.WithdrawAccusations(), s.now())
	for _, l := range p.links {
		if l != nil {
			p.leaving.asked++
		}
	}
	s.after(policy.LeaveTimeout, p, func() { p.stop(true) })
	last, _, _ := p.topic[members].state.Digest(p.node.id)
	for _, l := range p.links {
		if l != nil {
			p.startSession(l, &session{tell: last.Version, done: func(r policy.SessionResult) { p.told(r.OK) }})
		}
	}
	p.leftAlone()
}

func (p *process) told(ok bool) {
	p.leaving.ended++
	if ok {
		p.leaving.told++
	}
	p.leftAlone()
}

// leftAlone stops the process when enough peers know that it leaves.
func (p *process) leftAlone() {
	if l := p.leaving; p.running() && (l.told >= policy.LeavePeers || l.ended >= l.asked) {
		p.s.after(0, p, func() { p.stop(true) })
	}
}
