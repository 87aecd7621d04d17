package estimate

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/aggregate"
)

var seeds = flag.Int("seeds", 1, "number of networks that TestPushSumAccuracy simulates")

// simNode is one node of a simulated network. Like a real one, it sends to its live peers in shuffled passes.
type simNode struct {
	PushSum
	values       []aggregate.Gauge
	peers, turns []*simNode
	inbox        []Message
	down         bool
}

// simNet runs nodes at different phases of the round. A message arrives before its receiver's next tick.
type simNet struct {
	t     *testing.T
	rng   *rand.Rand
	nodes []*simNode
	loss  float64
}

// newSimNet connects each node to four random others, so that it has eight peers on average. Values are uniform between 0 and 100.
func newSimNet(t *testing.T, size int, seed uint64) *simNet {
	s := &simNet{t: t, rng: rand.New(rand.NewPCG(seed, 26))}
	for range size {
		s.nodes = append(s.nodes, &simNode{values: []aggregate.Gauge{{Name: "x", Value: 100 * s.rng.Float64()}}})
	}
	for _, n := range s.nodes {
		for chosen := 0; chosen < 4; {
			if p := s.nodes[s.rng.IntN(size)]; p != n && !slices.Contains(n.peers, p) {
				n.peers, p.peers = append(n.peers, p), append(p.peers, n)
				chosen++
			}
		}
	}
	return s
}

func (s *simNet) run(rounds int) {
	for range rounds {
		for _, n := range s.nodes {
			if !n.down {
				s.step(n)
			}
		}
	}
}

func (s *simNet) step(n *simNode) {
	for _, m := range n.inbox {
		if err := n.Receive(start, m); err != nil {
			s.t.Fatal(err)
		}
	}
	n.inbox = n.inbox[:0]
	if len(n.turns) == 0 {
		n.turns = slices.DeleteFunc(slices.Clone(n.peers), func(p *simNode) bool { return p.down })
		s.rng.Shuffle(len(n.turns), func(i, j int) { n.turns[i], n.turns[j] = n.turns[j], n.turns[i] })
	}
	to, m := n.turns[0], n.Tick(start, n.values)
	switch n.turns = n.turns[1:]; {
	case to.down:
		n.Return(m)
	case s.rng.Float64() >= s.loss:
		to.inbox = append(to.inbox, m)
	}
}

// truth returns the values of the running nodes and their sum.
func (s *simNet) truth() (values []float64, sum float64) {
	for _, n := range s.nodes {
		if !n.down && len(n.values) > 0 {
			values, sum = append(values, n.values[0].Value), sum+n.values[0].Value
		}
	}
	return values, sum
}

// worstError returns the largest relative error of a running node's mean. It requires every such node to have the true extremes.
func (s *simNet) worstError() (worst float64) {
	values, sum := s.truth()
	extremes := [2]float64{slices.Min(values), slices.Max(values)}
	for _, n := range s.nodes {
		if e, _ := n.Estimate("x"); !n.down {
			require.Equal(s.t, extremes, [2]float64{e.Min, e.Max})
			worst = max(worst, math.Abs(e.Mean/(sum/float64(len(values)))-1))
		}
	}
	return worst
}

func TestPushSumAccuracy(t *testing.T) {
	for _, c := range []struct{ loss, limit float64 }{{0, 0.001}, {0.01, 0.01}} {
		worst := 0.0
		for seed := range uint64(*seeds) {
			s := newSimNet(t, 1000, seed)
			s.loss = c.loss
			for range 2 {
				s.run(EpochRounds)
				worst = max(worst, s.worstError())
			}
		}
		t.Logf("1,000 nodes, %g %% of messages lost: the worst node is off by %.2g %%", 100*c.loss, 100*worst)
		require.Less(t, worst, c.limit)
	}
}

func TestPushSumConservesMass(t *testing.T) {
	s := newSimNet(t, 50, 1)
	for _, n := range s.nodes[:20] {
		n.values = nil // these only relay
	}
	values, want := s.truth()
	for round := range EpochRounds - 1 {
		s.nodes[0].down = round == 5 // peers take back their messages to it
		s.run(1)
		var sum, weight float64
		for _, n := range s.nodes {
			if m := n.masses["x"]; m != nil {
				sum, weight = sum+m.Sum, weight+m.Weight
			}
			for _, m := range n.inbox {
				for _, share := range m.Shares {
					sum, weight = sum+share.Sum, weight+share.Weight
				}
			}
		}
		require.InEpsilon(t, want, sum, 1e-12)
		require.InEpsilon(t, len(values), weight, 1e-12)
	}
	s.run(2) // the node that paused is one round behind
	require.Less(t, s.worstError(), 0.001)
}

func TestPushSumRecoversWithinTwoEpochs(t *testing.T) {
	faults := map[string]func(*simNet, *simNode){
		"crash":     func(_ *simNet, n *simNode) { n.down = true },
		"restart":   func(_ *simNet, n *simNode) { n.PushSum = PushSum{} },
		"new value": func(_ *simNet, n *simNode) { n.values[0].Value += 1000 },
		"far ahead": func(s *simNet, n *simNode) { n.round += s.rng.Uint64N(1e6) },
		"pause": func(s *simNet, n *simNode) {
			n.down = true
			s.run(3)
			n.down = false
		},
	}
	for name, fault := range faults {
		for _, round := range []int{5, 30, 59} {
			t.Run(fmt.Sprintf("%s in round %d", name, round), func(t *testing.T) {
				s := newSimNet(t, 60, uint64(round))
				s.run(EpochRounds + round)
				for _, n := range s.nodes[:10] {
					fault(s, n)
				}
				s.run(2 * EpochRounds)
				require.Less(t, s.worstError(), 0.001)
			})
		}
	}
}

func TestANodeThatJoinsLateNeitherContributesNorReports(t *testing.T) {
	var p PushSum
	require.NoError(t, p.Receive(start, Message{Round: 30, Shares: []Share{{"x", 2, 1, 2, 2}}}))
	values := []aggregate.Gauge{{Name: "x", Value: 100}}
	require.Equal(t, Message{31, []Share{{"x", 1, 0.5, 2, 2}}}, p.Tick(start, values))
	for range EpochRounds - 31 {
		p.Tick(start, values)
	}
	_, ok := p.Estimate("x")
	require.False(t, ok)
	for range EpochRounds {
		p.Tick(start, values)
	}
	e, _ := p.Estimate("x")
	require.Equal(t, Estimate{100, 100, 100, start, true}, e)
	require.ErrorIs(t, p.Receive(start, Message{Round: math.MaxUint64}), ErrMalformed)
}
