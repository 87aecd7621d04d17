// Package experiment measures how fast one update spreads through a simulated network. It runs a model with several seeds and
// summarizes the runs. The commands under p2pnode sim and the route /v1/sim are built on it.
//
// A Config determines its Result completely. The models leave out bandwidth, processing time and much else, so they compare
// protocols and settings but do not predict a real network.
package experiment

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/sim/internal/epidemic"
)

// maxRounds ends a run of a round-based model that has not reached all nodes.
const maxRounds = 10_000

// trace is the outcome of one run.
type trace struct {
	reached  []int32 // live nodes that have the update after each step; the first element is the moment of the write
	messages uint64
}

// Run runs the experiment on the calling goroutine. It returns a *ConfigError if cfg is invalid, and ctx's error soon after ctx ends.
// If progress is not nil, Run calls it after every small step of work with the number of runs that have finished.
func Run(ctx context.Context, cfg Config, progress func(finished int)) (Result, error) {
	if err := cfg.Validate(); err != nil {
		return Result{}, err
	}
	run, step := runRounds, cfg.Interval
	if cfg.Model == P2PNode {
		run, step = runProtocol, protocolStep
	}
	var traces []trace
	proceed := func() error {
		if progress != nil {
			progress(len(traces))
		}
		return ctx.Err()
	}
	for i := range cfg.Seeds {
		t, err := run(&cfg, uint64(cfg.Seed)+uint64(i), proceed)
		if err != nil {
			return Result{}, err
		}
		traces = append(traces, t)
	}
	return summarize(&cfg, traces, step), nil
}

// newRand returns the generator of a run. The second word is arbitrary, and differs from those that package sim uses.
func newRand(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 0x9e3779b97f4a7c15)) }

// runRounds runs a model of package epidemic. It calls proceed before each round, and stops at its first error.
func runRounds(cfg *Config, seed uint64, proceed func() error) (trace, error) {
	mode := map[Model]epidemic.Mode{Push: epidemic.Push, Pull: epidemic.Pull, PushPull: epidemic.PushPull}[cfg.Model]
	n, err := epidemic.New(epidemic.Config{
		Mode: mode, Nodes: cfg.Nodes, Fanout: cfg.Fanout, Loss: cfg.Loss, Failed: cfg.Nodes - cfg.live(),
	}, newRand(seed))
	if err != nil {
		return trace{}, err
	}
	reached := []int32{1}
	for !n.Done() && len(reached) <= maxRounds {
		if err := proceed(); err != nil {
			return trace{}, err
		}
		n.Round()
		reached = append(reached, int32(n.Reached()))
	}
	return trace{reached, n.Messages()}, nil
}

// seconds returns the time of a number of steps.
func seconds(steps int, step time.Duration) float64 {
	return float64(steps) * float64(step) / float64(time.Second)
}
