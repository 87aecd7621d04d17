package epidemic

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/testkit/puretest"
)

var modes = map[string]Mode{"push": Push, "pull": Pull, "push-pull": PushPull}

func TestPure(t *testing.T) { puretest.Check(t, ".") }

// means runs cfg to the end with several seeds, and returns the mean number of rounds and of messages.
func means(t testing.TB, cfg Config, seeds int) (rounds, messages float64) {
	for seed := range uint64(seeds) {
		n, err := New(cfg, rand.New(rand.NewPCG(seed, 1)))
		require.NoError(t, err)
		for ; !n.Done(); rounds++ {
			n.Round()
		}
		require.Equal(t, cfg.Nodes-cfg.Failed, n.Reached())
		messages += float64(n.Messages())
	}
	return rounds / float64(seeds), messages / float64(seeds)
}

func TestRoundsToReachAThousandNodes(t *testing.T) {
	for name, want := range map[string]float64{"push": 18.2, "pull": 13.6, "push-pull": 9.2} {
		rounds, _ := means(t, Config{Mode: modes[name], Nodes: 1000, Fanout: 1}, 200)
		require.InDelta(t, want, rounds, 0.5, name)
	}
}

// With two live nodes, the number of rounds is geometric, so its mean is the inverse of a round's chance of success.
func TestTwoLiveNodesMatchTheExactMean(t *testing.T) {
	const loss, hit = 0.3, 1.0 / 2 // a call goes to the other live node or to the failed one
	push, pull := hit*(1-loss), hit*(1-loss)*(1-loss)
	for name, miss := range map[string]float64{"push": 1 - push, "pull": 1 - pull, "push-pull": (1 - push) * (1 - pull)} {
		rounds, _ := means(t, Config{Mode: modes[name], Nodes: 3, Failed: 1, Fanout: 2, Loss: loss}, 10_000)
		require.InEpsilon(t, 1/(1-miss*miss), rounds, 0.03, name)
	}
}

func TestMessagesBetweenTwoNodes(t *testing.T) {
	for name, want := range map[string]float64{"push": 1, "pull": 3, "push-pull": 3} {
		rounds, messages := means(t, Config{Mode: modes[name], Nodes: 2, Fanout: 1}, 1)
		require.Equal(t, []float64{1, want}, []float64{rounds, messages}, name)
	}
}

func TestUpdateTravelsOneHopPerRound(t *testing.T) {
	n, err := New(Config{Mode: Push, Nodes: 500, Fanout: 2}, rand.New(rand.NewPCG(1, 1)))
	require.NoError(t, err)
	for !n.Done() {
		before := n.Reached()
		n.Round()
		require.LessOrEqual(t, n.Reached(), 3*before)
	}
}

func TestInvalidConfig(t *testing.T) {
	for field, cfg := range map[string]Config{
		"Mode":   {Nodes: 2, Fanout: 1},
		"Nodes":  {Mode: Push, Nodes: 1, Fanout: 1},
		"Fanout": {Mode: Push, Nodes: 2},
		"Loss":   {Mode: Push, Nodes: 2, Fanout: 1, Loss: math.NaN()},
		"Failed": {Mode: Push, Nodes: 2, Fanout: 1, Failed: 2},
	} {
		_, err := New(cfg, nil)
		require.ErrorContains(t, err, field)
	}
}

func BenchmarkFiftySeedsAtTenThousandNodes(b *testing.B) {
	for name, mode := range modes {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				means(b, Config{Mode: mode, Nodes: 10_000, Fanout: 1}, 50)
			}
		})
	}
}
