// This file holds the configuration of a simulation.

package sim

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Config describes a simulated network. Start from DefaultConfig.
type Config struct {
	// Seed determines everything that is random. The same Config and the same operations at the same times give the same run.
	Seed uint64
	// Nodes is the number of nodes, which all start within StartSpread. Range 1 to 16,384.
	Nodes int
	// Followers is how many of the nodes, the last ones, are read-only. They hold all state, forward rumors and sync, but they are not
	// members: they sign nothing, send no beats and detect no failures. Default 0, range 0 to Nodes-1. A member needs about 2.5 KB for
	// each other member, mostly as in a real node, and 1,000 members take 5 GB. Larger networks need followers, whose cost depends only
	// on the number of members.
	Followers int
	// Degree is the number of overlay links of each node. In a smaller network, every node is linked to all others. Default 8, the target
	// of discovery; range 2 to 64. A higher degree shortens paths and costs more bytes for rumors and beats.
	Degree int

	// Latency is the mean one-way latency. Each link has a fixed latency, drawn uniformly from 0.5 to 1.5 times this value. Default 50
	// ms, range 0 to 10 s.
	Latency time.Duration
	// Jitter is the maximum delay added to a single frame. It reorders rumors that are sent closer together than this; the frames of a
	// stream stay in order. Default 10 ms, range 0 to 10 s.
	Jitter time.Duration
	// Loss is the probability that a transmission is lost. A lost rumor is gone, as when a pubsub queue is full. A lost stream frame is
	// retransmitted in two copies after a timeout that doubles, and later frames wait for it. Default 0, range 0 to 0.9.
	Loss float64
	// Duplicate is the probability that a rumor arrives twice. The second copy bypasses the cache of seen messages. Default 0.
	Duplicate float64
	// Break is the probability that a stream breaks instead of carrying a frame, 0 to 0.9. Default 0.
	Break float64
	// NoRumors disables publishing on pubsub, so that state spreads by anti-entropy alone. Default false.
	NoRumors bool
	// Resets makes a connection end as soon as the process at its other end is killed, as with TCP. By default it ends after IdleTimeout,
	// as with QUIC.
	Resets bool
	// IdleTimeout is the time after which a silent connection ends. Default 30 s (QUIC in libp2p), range 1 s to 10 min.
	IdleTimeout time.Duration
	// Redial is the mean delay between attempts to restore a link. Default 2 s (guess), range 10 ms to 10 min.
	Redial time.Duration
	// StartSpread is the time over which the nodes start. Default 1 s, range 0 to 1 h.
	StartSpread time.Duration

	// AntiEntropy, FirstSync, TombstoneTTL, Keep and KeepAfter are as in replica.Config, with the same defaults.
	AntiEntropy  time.Duration
	FirstSync    time.Duration
	TombstoneTTL time.Duration
	Keep         bool
	KeepAfter    time.Duration
	// Tick is how often a node checks for due verdicts, syncs and pulls while any is pending. Default 100 ms, as in package replica.
	// Range 10 ms to 250 ms,
	// the most that package liveness allows. A longer tick makes large networks cheaper to simulate and delays every verdict by as much.
	Tick time.Duration
	// BeatLength is the length of a beat chain. The default, wire.MaxStrand, is quick to compute and is renewed within an hour; a real
	// node uses liveness.Config.ChainLength. Range 66 to wire.MaxBeats, because a chain is renewed when 64 beats are left.
	BeatLength uint32
	// Liveness configures the failure detector of every node.
	Liveness liveness.Config

	// VerifyOnce verifies each distinct message once per simulation instead of once per receiver. Default true: it cuts the verification
	// time for a join of 200 nodes from 1.3 s to 0.1 s.
	VerifyOnce bool
}

// DefaultConfig returns a fault-free network of the given size, with the defaults documented on each field.
func DefaultConfig(seed uint64, nodes int) Config {
	return Config{
		Seed: seed, Nodes: nodes, Degree: 8,
		Latency: 50 * time.Millisecond, Jitter: 10 * time.Millisecond, IdleTimeout: 30 * time.Second,
		Redial: 2 * time.Second, StartSpread: time.Second,
		AntiEntropy: 10 * time.Second, FirstSync: 5 * time.Second, TombstoneTTL: 168 * time.Hour, Tick: 100 * time.Millisecond,
		BeatLength: wire.MaxStrand, Liveness: liveness.DefaultConfig(), VerifyOnce: true, Keep: true, KeepAfter: keeper.DefaultAfter,
	}
}

// Validate returns nil, or an error with one line for each invalid field that gives its value and its range.
func (c *Config) Validate() error {
	return errors.Join(
		inRange("Nodes", c.Nodes, 1, wire.MaxOwners),
		inRange("Followers", c.Followers, 0, max(0, c.Nodes-1)),
		inRange("Degree", c.Degree, 2, 64),
		inRange("Latency", c.Latency, 0, 10*time.Second),
		inRange("Jitter", c.Jitter, 0, 10*time.Second),
		inRange("Loss", c.Loss, 0, 0.9),
		inRange("Duplicate", c.Duplicate, 0, 1),
		inRange("Break", c.Break, 0, 0.9),
		inRange("IdleTimeout", c.IdleTimeout, time.Second, 10*time.Minute),
		inRange("Redial", c.Redial, 10*time.Millisecond, 10*time.Minute),
		inRange("StartSpread", c.StartSpread, 0, time.Hour),
		inRange("AntiEntropy", c.AntiEntropy, time.Second, 10*time.Minute),
		inRange("FirstSync", c.FirstSync, 0, time.Minute),
		inRange("TombstoneTTL", c.TombstoneTTL, 0, 365*24*time.Hour),
		inRange("KeepAfter", c.KeepAfter, 0, 15*24*time.Hour),
		inRange("Tick", c.Tick, 10*time.Millisecond, 250*time.Millisecond),
		inRange("BeatLength", c.BeatLength, liveness.ReanchorLeft+2, wire.MaxBeats),
		c.Liveness.Validate(),
	)
}

func inRange[T cmp.Ordered](field string, value, low, high T) error {
	if value >= low && value <= high { // this form also rejects NaN
		return nil
	}
	return fmt.Errorf("sim: %s is %v: want %v to %v", field, value, low, high)
}
