// This file models connections and partitions.

package sim

import (
	"slices"
	"time"
)

// edge is one link of the overlay, whether or not it is connected.
type edge struct {
	s       *Sim
	nodes   [2]*node
	at      [2]int // its index in each node's edges
	latency time.Duration
	conn    *conn // the latest connection; nil before the first
	dials   int   // number of dials started; only the latest one continues

	transient bool // it is not part of the overlay, so it carries only syncs, and is not redialled
	shortcut  bool // it is transient, but also carries pushes
}

func (s *Sim) link(a, b *node) {
	e := &edge{s: s, nodes: [2]*node{a, b}, at: [2]int{len(a.edges), len(b.edges)}}
	e.latency = s.cfg.Latency/2 + s.within(s.cfg.Latency)
	if s.geography != nil {
		e.latency = s.geography(a.index, b.index)
	}
	for _, n := range e.nodes {
		n.edges = append(n.edges, e)
		if n.proc != nil {
			n.proc.links = append(n.proc.links, nil)
		}
	}
	s.edges = append(s.edges, e)
}

// delay returns the transit time of one frame, with random jitter.
func (e *edge) delay() time.Duration { return e.latency + e.s.within(e.s.cfg.Jitter) }

// side returns the index of n in e.nodes.
func (e *edge) side(n *node) int {
	if e.nodes[0] == n {
		return 0
	}
	return 1
}

// dial tries to connect e after d, and retries until it is connected or one side is down.
func (e *edge) dial(d time.Duration) {
	e.dials++
	dial := e.dials
	e.s.after(d, nil, func() {
		a, b := e.nodes[0].proc, e.nodes[1].proc
		switch {
		case e.dials != dial || a == nil || b == nil || e.stands():
		case e.s.separated(e.nodes[0], e.nodes[1]):
			e.redial()
		default:
			e.s.after(2*e.delay(), nil, func() { e.dialled(dial, a, b) }) // the handshake takes a round trip
		}
	})
}

func (e *edge) redial() {
	if !e.transient {
		e.dial(e.s.cfg.Redial/2 + e.s.within(e.s.cfg.Redial))
	}
}

// dial starts to connect two nodes that need not be linked in the overlay, and returns how long that can take.
func (s *Sim) dial(from, to *node) time.Duration {
	e := s.edgeBetween(from, to)
	e.dial(0)
	return 2*(e.latency+s.cfg.Jitter) + time.Millisecond
}

// edgeBetween returns the edge between two nodes, and adds a transient one if there is none.
func (s *Sim) edgeBetween(from, to *node) *edge {
	i := slices.IndexFunc(from.edges, func(e *edge) bool { return e.nodes[1-e.side(from)] == to })
	if i < 0 {
		i = len(from.edges)
		s.link(from, to)
		from.edges[i].transient = true
	}
	return from.edges[i]
}

func (e *edge) dialled(dial int, a, b *process) {
	switch {
	case e.dials != dial || !a.running() || !b.running():
	case e.s.separated(e.nodes[0], e.nodes[1]), !exchangeLists(a, b):
		e.redial()
	default:
		e.drop() // close the remains of the previous connection
		e.conn = &conn{edge: e, procs: [2]*process{a, b}}
		for side, p := range e.conn.procs {
			e.conn.up[side] = true
			e.conn.links[side] = p.connected(e, e.conn, side)
		}
	}
}

// stands reports whether both sides have the newest connection.
func (e *edge) stands() bool { return e.conn != nil && e.conn.up[0] && e.conn.up[1] }

// drop ends the connection at both sides at once.
func (e *edge) drop() {
	if e.conn != nil {
		e.conn.lose(0)
		e.conn.lose(1)
	}
}

// conn is one connection between two processes.
type conn struct {
	edge    *edge
	procs   [2]*process
	links   [2]*link
	up      [2]bool // whether each side considers the connection open
	streams []*stream
}

// loseIn makes one side notice after d that the connection is lost.
func (c *conn) loseIn(d time.Duration, side int) {
	c.edge.s.after(d, c.procs[side], func() { c.lose(side) })
}

// lose ends the connection at one side; the other side notices later. Discovery then restores the link.
func (c *conn) lose(side int) {
	if !c.up[side] {
		return
	}
	c.up[side] = false
	if !c.procs[side].running() {
		return
	}
	for _, st := range slices.Clone(c.streams) {
		st.ended(side, false)
	}
	c.procs[side].disconnected(c.links[side])
	c.edge.redial()
}

// gone handles the end of the process at one side. An orderly stop closes the connection. After a kill, the peer
// notices only by IdleTimeout, unless Config.Resets is set.
func (c *conn) gone(side int, orderly bool) {
	if c.up[1-side] && c.procs[1-side].running() {
		switch separated := c.edge.s.separated(c.edge.nodes[0], c.edge.nodes[1]); {
		case !separated && (orderly || c.edge.s.cfg.Resets):
			c.loseIn(c.edge.delay(), 1-side)
		default:
			c.loseIn(c.edge.s.cfg.IdleTimeout, 1-side)
		}
	}
	c.up[side] = false
}

// separated reports whether nothing can pass between a and b.
func (s *Sim) separated(a, b *node) bool {
	if a.bridges || b.bridges {
		return false
	}
	return s.sides != nil && s.sides[a.index] != s.sides[b.index]
}

// Partition splits the network into groups of nodes that cannot reach each other, replacing any earlier partition. The nodes that are not
// listed form one more group. Connections between groups end after Config.IdleTimeout, unless the partition is healed first.
func (s *Sim) Partition(groups ...[]int) {
	s.sides = make([]int, len(s.nodes))
	for i, group := range groups {
		for _, node := range group {
			s.sides[node] = i + 1
		}
	}
	s.changeSides()
	for _, e := range s.edges {
		if e.conn != nil && s.separated(e.nodes[0], e.nodes[1]) {
			s.loseParted(e.conn)
		}
	}
}

// loseParted ends a partitioned connection at both sides after IdleTimeout, unless the partition changes first.
func (s *Sim) loseParted(c *conn) {
	cut := s.cuts
	s.after(s.cfg.IdleTimeout, nil, func() {
		if s.cuts == cut {
			c.lose(0)
			c.lose(1)
		}
	})
}

// Heal ends the partition. Links return when they are next redialled.
func (s *Sim) Heal() {
	s.sides = nil
	s.changeSides()
}

func (s *Sim) changeSides() {
	s.cuts++
	s.parted = s.clock
}

// path reports whether beats can reach b from a over members that run: over existing links, in any number of hops.
func (s *Sim) path(a, b *node) bool {
	reached := map[*node]bool{a: true}
	for next := []*node{a}; len(next) > 0; next = next[1:] {
		if next[0] == b {
			return true
		}
		for _, e := range next[0].edges {
			other := e.nodes[1-e.side(next[0])]
			if !reached[other] && !other.follows && !e.transient && e.stands() &&
				other.proc != nil && !other.isFrozen() && !s.separated(next[0], other) {
				reached[other] = true
				next = append(next, other)
			}
		}
	}
	return false
}

// link is what a process knows about one connected peer.
type link struct {
	conn *conn
	side int // this process's side of conn
	peer *node
	linkState
}

func (l *link) inOverlay() bool { return !l.conn.edge.transient }

// other returns the peer's side of the connection.
func (l *link) other() int { return 1 - l.side }

// SetLoss changes Config.Loss from now on. It returns an error, and changes nothing, if loss is out of range.
func (s *Sim) SetLoss(loss float64) error {
	cfg := s.cfg
	cfg.Loss = loss
	if err := cfg.Validate(); err != nil {
		return err
	}
	s.cfg, s.parted = cfg, s.clock // verdicts from the time of the loss may still arrive
	return nil
}
