// This file holds the inputs of an experiment and their limits.

package experiment

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"
)

// Model names a way of spreading an update.
type Model string

// The first three models are those of package epidemic. P2PNode runs this project's protocol in package sim.
const (
	Push     Model = "push"
	Pull     Model = "pull"
	PushPull Model = "push-pull"
	P2PNode  Model = "p2pnode"
)

// Models returns all models.
func Models() []Model { return []Model{Push, Pull, PushPull, P2PNode} }

// Limits of Config.
const (
	maxNodes         = 1_000_000
	maxProtocolNodes = 10_000
	maxFanout        = 32
	maxSeeds         = 1000
	maxShare         = 0.9
)

// Config describes an experiment. Start from DefaultConfig.
type Config struct {
	Model Model
	// Nodes is the size of the network, including failed nodes. Default 1,000; range 2 to 1,000,000, or to 10,000 for P2PNode.
	Nodes int
	// Fanout is the number of peers that a node calls in each round. For P2PNode it is the number of peers to which a node forwards a
	// rumor, so each node has Fanout+1 links. Default 3, as in Serf; range 1 to 32. P2PNode needs at least 2.
	Fanout int
	// Interval is the length of a round. P2PNode has no rounds and ignores it. Default 200 ms, as in Serf; range 1 ms to 1 h.
	Interval time.Duration
	// Latency is the mean one-way delay of a link. Only P2PNode uses it. Default 50 ms, range 1 ms to 500 ms.
	Latency time.Duration
	// Loss is the probability that a message is lost. Default 0, range 0 to 0.9.
	Loss float64
	// Failed is the share of the nodes that crash just before the update, unknown to the others. Default 0, range 0 to 0.9.
	Failed float64
	// Seeds is the number of runs. Default 50, or 3 for P2PNode, whose runs are much slower; range 1 to 1,000.
	Seeds int
	// Seed is the seed of the first run. Each further run adds 1. Default 1.
	Seed uint32
}

// DefaultConfig returns the Config for model with the defaults documented on each field.
func DefaultConfig(model Model) Config {
	c := Config{Model: model, Nodes: 1000, Fanout: 3, Interval: 200 * time.Millisecond, Latency: 50 * time.Millisecond, Seeds: 50, Seed: 1}
	if model == P2PNode {
		c.Seeds = 3
	}
	return c
}

// ConfigError reports a field of Config that is out of range.
type ConfigError struct {
	Field string // in lower case, such as "nodes"
	Value string
	Want  string // such as "must be 1 to 32"
}

func (e *ConfigError) Error() string { return e.Field + " " + e.Value + ": " + e.Want }

// Validate returns a *ConfigError for the first field that is out of range, or nil.
func (c *Config) Validate() error {
	if !slices.Contains(Models(), c.Model) {
		return &ConfigError{"model", fmt.Sprintf("%q", c.Model), "must be push, pull, push-pull or p2pnode"}
	}
	nodes, fanout, note := maxNodes, 1, ""
	if c.Model == P2PNode {
		nodes, fanout, note = maxProtocolNodes, 2, " for the model p2pnode"
	}
	if err := cmp.Or(
		inRange("nodes", c.Nodes, 2, nodes, note),
		inRange("fanout", c.Fanout, fanout, maxFanout, note),
		inRange("interval", c.Interval, time.Millisecond, time.Hour, ""),
		inRange("latency", c.Latency, time.Millisecond, 500*time.Millisecond, ""),
		inRange("loss", c.Loss, 0, maxShare, " (90%)"),
		inRange("failed", c.Failed, 0, maxShare, " (90%)"),
		inRange("seeds", c.Seeds, 1, maxSeeds, ""),
	); err != nil {
		return err
	}
	if c.live() < 2 {
		return &ConfigError{"failed", fmt.Sprint(c.Failed), fmt.Sprintf("must leave at least 2 of the %d nodes running", c.Nodes)}
	}
	return nil
}

func inRange[T cmp.Ordered](field string, value, low, high T, note string) error {
	if value >= low && value <= high { // false for NaN
		return nil
	}
	return &ConfigError{field, fmt.Sprint(value), fmt.Sprintf("must be %v to %v%s", low, high, note)}
}

// live returns the number of nodes that do not fail.
func (c *Config) live() int { return c.Nodes - int(math.Round(c.Failed*float64(c.Nodes))) }
