// Package epidemic implements the textbook models of gossip: push, pull and push-pull in synchronous rounds (Demers et al., 1987;
// Karp et al., 2000).
//
// One node starts with an update. In each round, nodes call peers that are chosen uniformly and independently among all other nodes,
// failed ones included. A node that receives the update uses it from the next round on, and never stops spreading it.
//
// The package is pure: the caller supplies the randomness, and equal generators give equal runs.
package epidemic

import (
	"fmt"
	"math/rand/v2"
)

// Mode selects the direction in which a call carries the update.
type Mode uint8

const (
	// Push makes the nodes that have the update send it.
	Push Mode = 1 << iota
	// Pull makes every node send requests, since a node cannot know that it lacks nothing. A peer replies only if it has the update
	// and the caller does not.
	Pull
	// PushPull is like Pull, but a request also carries the update if the caller has it.
	PushPull = Push | Pull
)

// Config describes a network.
type Config struct {
	Mode   Mode
	Nodes  int     // at least 2
	Fanout int     // calls per node and round; at least 1
	Loss   float64 // probability that a message is lost; at least 0 and below 1
	Failed int     // nodes that neither send nor answer; 0 to Nodes-1
}

// Validate returns an error for the first field that is out of range.
func (c *Config) Validate() error {
	switch {
	case c.Mode < Push || c.Mode > PushPull:
		return fmt.Errorf("epidemic: Mode is %d: want Push, Pull or PushPull", c.Mode)
	case c.Nodes < 2:
		return fmt.Errorf("epidemic: Nodes is %d: want at least 2", c.Nodes)
	case c.Fanout < 1:
		return fmt.Errorf("epidemic: Fanout is %d: want at least 1", c.Fanout)
	case !(c.Loss >= 0 && c.Loss < 1): // also true for NaN
		return fmt.Errorf("epidemic: Loss is %v: want at least 0 and less than 1", c.Loss)
	case c.Failed < 0 || c.Failed >= c.Nodes:
		return fmt.Errorf("epidemic: Failed is %d: want 0 to %d", c.Failed, c.Nodes-1)
	}
	return nil
}

// Network is one run of a model. It is not safe for concurrent use.
type Network struct {
	cfg Config
	rng *rand.Rand

	// All nodes are alike, so the live ones are numbered first, and only they have an element here.
	had []bool // at the start of the round
	has []bool

	reached  int
	messages uint64
}

// New returns a network in which one live node has the update. The error is that of Config.Validate.
func New(cfg Config, rng *rand.Rand) (*Network, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	live := cfg.Nodes - cfg.Failed
	n := &Network{cfg: cfg, rng: rng, had: make([]bool, live), has: make([]bool, live), reached: 1}
	n.has[0] = true
	return n, nil
}

// Reached returns how many live nodes have the update.
func (n *Network) Reached() int { return n.reached }

// Done reports whether all live nodes have the update.
func (n *Network) Done() bool { return n.reached == len(n.has) }

// Messages returns how many messages have been sent, including lost ones.
func (n *Network) Messages() uint64 { return n.messages }

// Round runs one round.
func (n *Network) Round() {
	copy(n.had, n.has)
	pushes, pulls := n.cfg.Mode&Push != 0, n.cfg.Mode&Pull != 0
	for caller, had := range n.had {
		if had || pulls {
			n.messages += uint64(n.cfg.Fanout)
		}
		if had && !pushes || !had && !pulls {
			continue // it makes no call that could carry the update
		}
		for range n.cfg.Fanout {
			n.call(caller)
		}
	}
}

// call carries out one call to a random peer.
func (n *Network) call(caller int) {
	peer := n.rng.IntN(n.cfg.Nodes - 1)
	if peer >= caller {
		peer++
	}
	if peer >= len(n.had) || n.had[peer] == n.had[caller] || n.lost() {
		return
	}
	receiver := peer
	if n.had[peer] {
		receiver = caller
		n.messages++ // the reply
		if n.lost() {
			return
		}
	}
	if !n.has[receiver] {
		n.has[receiver] = true
		n.reached++
	}
}

func (n *Network) lost() bool { return n.cfg.Loss > 0 && n.rng.Float64() < n.cfg.Loss }
