package sim

// This file holds all that histories know about the inside of a simulated process.

import (
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/origin"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func newHistorySim(setup historySetup) *Sim {
	cfg := DefaultConfig(setup.seed, setup.nodes)
	cfg.Followers = setup.followers
	cfg.Degree = 64
	cfg.Tick = 250 * time.Millisecond
	cfg.BeatLength = 256
	cfg.KeepAfter = historyKeepAfter
	cfg.TombstoneTTL = historyTombstoneTTL
	cfg.Liveness.ForgetAfter = day
	cfg.Liveness.BeatInterval = 2 * time.Second
	cfg.Liveness.Trusting = true
	s, err := New(cfg)
	if err != nil {
		panic(err)
	}
	if setup.authority {
		s.authority = s.nodes[0]
	}
	for _, n := range setup.withoutTopic {
		s.nodes[n].lacksMain = true
	}
	if setup.quota != 0 {
		s.quota.Entries = setup.quota
	}
	if setup.memory != 0 {
		s.maxMemory = setup.memory << 10
	}
	return s
}

func isPartitioned(s *Sim) bool { return s.sides != nil }

func holdsMain(n *node) bool { return n.holds(mainTopic) }

func hasLostADisk(n *node) bool { return n.lost }

func diskMayFail(p *process) bool { return p.diskFails() || p.cutAfter > 0 }

func writable(n *node) bool {
	return n.proc != nil && n.proc.Me.Writable() && n.proc.leaving == nil && !n.isFrozen()
}

func mainStateOf(p *process) *gossipstate.State { return p.topic[mainTopic].State }

func membersStateOf(p *process) *gossipstate.State { return p.topic[members].State }

// checksumOf changes whenever one of p's copies on Main does.
func checksumOf(p *process) uint64 { return p.topic[mainTopic].sum }

// accessListOf returns nil in an open network.
func accessListOf(p *process) *gossipstate.Access { return p.Access() }

func keysAtRiskOn(p *process) []string { return p.Life.AtRisk(Main, p.s.now()) }

// mustCommit makes a change that the node may not refuse.
func mustCommit(p *process, topic int, mutations ...gossipstate.Mutation) {
	if _, err := p.Commit(p.topic[topic].Topic, mutations, p.s.now()); err != nil {
		p.s.fail("node %d refuses a change on %s: %v", p.node.index, topicNames[topic], err)
	}
}

func silenceOf(p *process, n *node) time.Duration { return p.s.now().Sub(p.Live.Heard(n.id)) }

func isShortOfSpace(s *Sim) bool {
	return s.quota != wire.BaseLimits() || s.maxMemory <= smallMemory<<10
}

// isFreed reports whether r is the withdrawal of a replaced value, which hides nothing.
func isFreed(r gossipstate.Record) bool { return origin.Of(r.Owner, r.Entry).Ending() == origin.Freed }
