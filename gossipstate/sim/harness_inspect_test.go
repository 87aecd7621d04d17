// This file holds what only tests read from a simulation.

package sim

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Events returns the number of events processed.
func (s *Sim) Events() uint64 { return s.events }

// Trace returns a hash of all events so far, in order. Equal runs have equal traces.
func (s *Sim) Trace() uint64 { return s.trace }

// pollEvery is how often runUntil tests its condition.
const pollEvery = 10 * time.Millisecond

// runUntil advances the simulation until done returns true, for at most d, and returns how long that took. It calls done every 10 ms. ok
// is false if the time ran out. The error is that of Run.
func (s *Sim) runUntil(d time.Duration, done func() bool) (took time.Duration, ok bool, err error) {
	start := s.clock
	for !done() {
		if s.clock-start >= d {
			return s.clock - start, false, nil
		}
		if err := s.RunFor(min(pollEvery, d-(s.clock-start))); err != nil {
			return s.clock - start, false, err
		}
	}
	return s.clock - start, true, nil
}

// captureRumors starts recording every published or pushed message, for replay.
func (s *Sim) captureRumors() { s.captured, s.capture = nil, true }

// counters returns the counters of one node.
func (s *Sim) counters(node int) Counters { return s.nodes[node].Counters }

// currentSpread returns the rumor statistics since resetSpread.
func (s *Sim) currentSpread() spreadReport { return s.spread }

// resetSpread resets the rumor statistics.
func (s *Sim) resetSpread() { s.spread = spreadReport{} }

// transitions returns the status changes since the last call, in order.
func (s *Sim) transitions() []sighting {
	seen := s.seen
	s.seen = nil
	return seen
}

// published reports whether the node is running and has published itself.
func (s *Sim) published(node int) bool {
	p := s.nodes[node].proc
	return p != nil && p.Me.Published
}

// generationOf returns the generation of the node's newest process, or 0 before its first start.
func (s *Sim) generationOf(node int) wire.Generation { return s.nodes[node].disk.generation }

// Liveness returns the counters of a node's failure detector, which are zero if the node is down.
func (s *Sim) Liveness(node int) liveness.Counters {
	if p := s.nodes[node].proc; p != nil {
		return p.Live.Counters()
	}
	return liveness.Counters{}
}

// fingerprints returns the fingerprints of the members topic and of main for each running node.
func (s *Sim) fingerprints() map[int][2][32]byte {
	all := map[int][2][32]byte{}
	for _, n := range s.nodes {
		if n.proc != nil {
			all[n.index] = [2][32]byte{n.proc.topic[members].State.Fingerprint(), n.proc.topic[mainTopic].State.Fingerprint()}
		}
	}
	return all
}

// checkConverged returns an error if the running nodes have not converged: if their copies differ, or if equal replicas would still send
// each other data.
func (s *Sim) checkConverged() error {
	var first *process
	for _, n := range s.nodes {
		p := n.proc
		if p == nil {
			continue
		}
		if first == nil {
			first = p
		}
		for i, t := range p.topic {
			if n.holds(i) && first.node.holds(i) {
				s.checkEqual(first, p, first.topic[i], t)
			}
		}
	}
	if s.violation != nil {
		return s.violation
	}
	return nil
}

func (s *Sim) checkEqual(a, b *process, x, y *topic) {
	name := topicNames[x.index]
	items := x.State.Items()
	if x.State.Fingerprint() != y.State.Fingerprint() {
		s.fail("nodes %d and %d hold different copies on %s", a.node.index, b.node.index, name)
	}
	if d := reconcile.Compare(items, y.State.Items()); len(d.Ask)+len(d.Send) > 0 {
		s.fail("nodes %d and %d are equal on %s and would exchange something", a.node.index, b.node.index, name)
	}
	for _, it := range items {
		want := wire.Want{Owner: it.Owner, Generation: it.Generation, Version: it.Version}
		if len(y.State.Updates(want, wire.MaxFrame)) > 0 {
			s.fail("node %d would send node %d what it has on %s", b.node.index, a.node.index, name)
		}
	}
	if x.State.Totals() != y.State.Totals() {
		s.fail("nodes %d and %d hold the same digests and count differently on %s", a.node.index, b.node.index, name)
	}
	if y.sum != sumOf(y.State) {
		s.fail("node %d lost count of what it holds on %s", b.node.index, name)
	}
}

func sumOf(state *gossipstate.State) uint64 {
	var sum uint64
	for _, it := range state.Items() {
		sum += fold(&it)
	}
	return sum
}
