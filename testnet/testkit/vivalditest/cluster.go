package vivalditest

import (
	"strconv"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/vivaldi"
)

// Cluster runs an estimator on every node of a network, on the schedule of a real node, in virtual time.
type Cluster struct {
	Estimators   []vivaldi.Estimator
	Published    []vivaldi.Coordinate
	Publications int
	// Claim, if it is not nil, replaces the coordinate with which a node answers a probe.
	Claim func(node int, actual vivaldi.Coordinate) vivaldi.Coordinate
	// Rejected counts the probes for which Observe returned an error.
	Rejected int

	net    *Network
	now    time.Time
	next   []time.Time
	probes []int
}

// NewCluster starts all nodes of w at the same moment.
func NewCluster(w *Network) *Cluster {
	n := len(w.RTT)
	return &Cluster{
		Estimators: make([]vivaldi.Estimator, n), Published: make([]vivaldi.Coordinate, n),
		net: w, next: make([]time.Time, n), probes: make([]int, n),
	}
}

// Run advances the time by d. Each node probes its connected peers in turn.
func (c *Cluster) Run(d time.Duration) {
	for end := c.now.Add(d); c.now.Before(end); c.now = c.now.Add(100 * time.Millisecond) {
		for a := range c.Estimators {
			if !c.now.Before(c.next[a]) {
				c.probe(a)
			}
		}
	}
}

func (c *Cluster) probe(a int) {
	e, peers := &c.Estimators[a], c.net.Peers[a]
	b := peers[c.probes[a]%len(peers)]
	c.probes[a]++
	at := c.Estimators[b].Coordinate()
	if c.Claim != nil {
		at = c.Claim(b, at)
	}
	if e.Observe(strconv.Itoa(b), at, c.net.Sample(a, b), c.net.rng) != nil {
		c.Rejected++
	}
	c.next[a] = c.now.Add(e.NextProbe())
	if e.ShouldPublish(c.now) {
		c.Published[a] = e.Coordinate()
		c.Publications++
		e.MarkPublished(c.now, len(c.Estimators))
	}
}

// RTT estimates a round trip from the published coordinates, as any member would.
func (c *Cluster) RTT(a, b int) time.Duration { return c.Published[a].RTT(c.Published[b]) }
