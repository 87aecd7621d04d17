// This file holds the writes and the faults that a caller can apply to a node.

package sim

import (
	"errors"

	"github.com/p2pnode/p2pnode/gossipstate"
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

// leaving is a process that is about to stop.
type leaving struct {
	told, asked, ended int
}
