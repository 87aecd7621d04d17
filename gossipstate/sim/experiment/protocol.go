// This file holds the model P2PNode: one write in a network of package sim.

package experiment

import (
	"fmt"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/sim"
)

const (
	// memberBudget bounds members x nodes, which determines the time and memory of a run: every node holds every member's state.
	// The nodes beyond it are followers.
	memberBudget = 10_000

	protocolStep  = 10 * time.Millisecond // resolution of the measurement
	protocolLimit = 30 * time.Second      // ends a run that has not reached all nodes; three anti-entropy intervals
	joinLimit     = 5 * time.Minute
	// settleTime passes between the join and the write. A follower polls its peers for about 10 s after it has joined, which would
	// speed up repairs and add messages.
	settleTime = 12 * time.Second
)

// members returns how many nodes of the model P2PNode are members.
func (c *Config) members() int { return min(c.Nodes, max(2, memberBudget/c.Nodes)) }

// protocolRun is one run of the model P2PNode.
type protocolRun struct {
	*sim.Sim
	proceed func() error
}

// runProtocol lets a network form without faults, then applies the faults and writes one key on a member. It calls proceed before
// each step, and stops at its first error.
func runProtocol(cfg *Config, seed uint64, proceed func() error) (trace, error) {
	const writer, key = 0, "update"
	network := sim.DefaultConfig(seed, cfg.Nodes)
	network.Followers, network.Degree = cfg.Nodes-cfg.members(), cfg.Fanout+1
	network.Latency, network.Jitter = cfg.Latency, cfg.Latency/5
	s, err := sim.New(network)
	if err != nil {
		return trace{}, err
	}
	r := protocolRun{s, proceed}
	if err := r.join(network.StartSpread); err != nil {
		return trace{}, fmt.Errorf("forming the network with seed %d: %w", seed, err)
	}

	others := newRand(seed).Perm(cfg.Nodes)
	others = slices.DeleteFunc(others, func(node int) bool { return node == writer })
	waiting, failed := others[:cfg.live()-1], others[cfg.live()-1:]
	for _, node := range failed {
		s.Vanish(node)
	}
	if err := s.SetLoss(cfg.Loss); err != nil {
		return trace{}, err
	}
	before := s.Total()
	if err := s.Set(writer, key, "new"); err != nil {
		return trace{}, err
	}
	reached := []int32{1}
	err = r.runWhile(protocolLimit, func() bool {
		waiting = slices.DeleteFunc(waiting, func(node int) bool {
			_, has := s.Get(node, key, writer)
			return has
		})
		reached = append(reached, int32(cfg.live()-len(waiting)))
		return len(waiting) > 0
	})
	return trace{reached, messages(s.Total()) - messages(before)}, err
}

func messages(c sim.Counters) uint64 { return c.Rumors + c.Pushes + c.SyncFrames }

// join runs until all nodes have started and hold the same state, and then for settleTime.
func (r protocolRun) join(started time.Duration) error {
	if err := r.runWhile(joinLimit, func() bool { return r.Now() <= started || !r.Converged() }); err != nil {
		return err
	}
	if !r.Converged() {
		return fmt.Errorf("the nodes still differ after %s", joinLimit)
	}
	return r.runWhile(settleTime, func() bool { return true })
}

// runWhile advances the simulation step by step, until more returns false after a step or limit has passed.
func (r protocolRun) runWhile(limit time.Duration, more func() bool) error {
	for range limit / protocolStep {
		if err := r.proceed(); err != nil {
			return err
		}
		if err := r.RunFor(protocolStep); err != nil || !more() {
			return err
		}
	}
	return nil
}
