package experiment

import (
	"context"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func small(model Model) Config {
	cfg := DefaultConfig(model)
	cfg.Nodes, cfg.Seeds = 16, 2
	return cfg
}

func mustRun(t *testing.T, cfg Config) Result {
	t.Helper()
	r, err := Run(t.Context(), cfg, nil)
	require.NoError(t, err)
	return r
}

func TestSeedDeterminesTheResult(t *testing.T) {
	for _, model := range Models() {
		cfg := small(model)
		cfg.Loss, cfg.Failed = 0.2, 0.125
		r := mustRun(t, cfg)
		require.Equal(t, r, mustRun(t, cfg), model)
		require.Zero(t, r.Unfinished, model)
		require.Equal(t, CurvePoint{0, 1.0 / 14, 1.0 / 14, 1.0 / 14}, r.Curve[0], model)
		require.Equal(t, CurvePoint{r.All.MaxSeconds, 1, 1, 1}, r.Curve[len(r.Curve)-1], model)
		cfg.Seed += 100
		require.NotEqual(t, r.Curve, mustRun(t, cfg).Curve, model)
	}
}

func TestLossSlowsEveryModel(t *testing.T) {
	for _, model := range Models() {
		cfg := small(model)
		clean := mustRun(t, cfg)
		cfg.Loss = 0.6
		require.Greater(t, mustRun(t, cfg).All.Seconds, 1.5*clean.All.Seconds, model)
	}
}

func TestFollowersGetTheUpdate(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates 500 nodes")
	}
	cfg := DefaultConfig(P2PNode)
	cfg.Nodes, cfg.Seeds = 500, 1
	r := mustRun(t, cfg)
	require.Equal(t, memberBudget/500, r.Members)
	require.Less(t, r.All.Seconds, 1.0)
	require.InDelta(t, cfg.Fanout, r.Messages, 1, "each node forwards the rumor once")
}

func TestNodesThatFailuresCutOffAreNeverReached(t *testing.T) {
	cfg := small(P2PNode)
	cfg.Nodes, cfg.Fanout, cfg.Failed = 30, 2, 0.8
	r := mustRun(t, cfg)
	require.Equal(t, 2, r.Unfinished)
	require.Nil(t, r.All)
	require.Equal(t, protocolLimit.Seconds(), r.Curve[len(r.Curve)-1].Seconds)
}

func TestSummary(t *testing.T) {
	cfg := Config{Model: Push, Nodes: 8, Failed: 0.5, Interval: 2 * time.Second}
	r := summarize(&cfg, []trace{{[]int32{1, 2, 4}, 8}, {[]int32{1, 1, 3, 4}, 16}}, cfg.Interval)
	require.Equal(t, &Milestone{Seconds: 3, MaxSeconds: 4, Rounds: 1.5}, r.Half)
	require.Equal(t, &Milestone{Seconds: 5, MaxSeconds: 6, Rounds: 2.5}, r.All)
	require.Equal(t, 3.0, r.Messages)
	require.Equal(t, []CurvePoint{{0, 0.25, 0.25, 0.25}, {2, 0.375, 0.25, 0.5}, {4, 0.875, 0.75, 1}, {6, 1, 1, 1}}, r.Curve)
}

func TestLongCurvesAreSampled(t *testing.T) {
	cfg := Config{Model: Push, Nodes: 2}
	for _, last := range []int{250, 251, 498, 499, 500, 747, 748, 749, 3000, maxRounds} {
		curve := summarize(&cfg, []trace{{reached: make([]int32, last+1)}}, time.Second).Curve
		require.LessOrEqual(t, len(curve), maxPoints, last)
		require.EqualValues(t, last, curve[len(curve)-1].Seconds)
	}
}

func TestCancellationEndsARunAtItsNextStep(t *testing.T) {
	for _, model := range Models() {
		ctx, cancel := context.WithCancel(t.Context())
		calls := 0
		_, err := Run(ctx, small(model), func(finished int) {
			if finished == 1 {
				calls++
				cancel()
			}
		})
		cancel()
		require.ErrorIs(t, err, context.Canceled, model)
		require.Equal(t, 1, calls, model)
	}
}

func TestLimits(t *testing.T) {
	for want, change := range map[string]func(*Config){
		`model "flood": must be push, pull, push-pull or p2pnode`:  func(c *Config) { c.Model = "flood" },
		"nodes 1: must be 2 to 1000000":                            func(c *Config) { c.Nodes = 1 },
		"nodes 10001: must be 2 to 10000 for the model p2pnode":    func(c *Config) { c.Model, c.Nodes = P2PNode, 10_001 },
		"fanout 1: must be 2 to 32 for the model p2pnode":          func(c *Config) { c.Model, c.Fanout = P2PNode, 1 },
		"interval 0s: must be 1ms to 1h0m0s":                       func(c *Config) { c.Interval = 0 },
		"latency 1s: must be 1ms to 500ms":                         func(c *Config) { c.Latency = time.Second },
		"loss NaN: must be 0 to 0.9 (90%)":                         func(c *Config) { c.Loss = math.NaN() },
		"failed 0.5: must leave at least 2 of the 2 nodes running": func(c *Config) { c.Nodes, c.Failed = 2, 0.5 },
		"seeds 0: must be 1 to 1000":                               func(c *Config) { c.Seeds = 0 },
	} {
		cfg := DefaultConfig(Push)
		change(&cfg)
		_, err := Run(t.Context(), cfg, nil)
		require.ErrorAs(t, err, new(*ConfigError))
		require.EqualError(t, err, want)
	}
}
