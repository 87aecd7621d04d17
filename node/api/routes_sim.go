package api

// This file holds the route that runs a simulation, and its client method.

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/gossipstate/sim/experiment"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/input"
)

// A simulation takes CPU time and memory from the node, so the route has lower limits than the command.
const (
	// simTimeout covers the simulation and the wait for earlier ones.
	simTimeout = 20 * time.Second
	// maxSimCalls bounds nodes x fanout x seeds of a round-based model. Without faults, that takes about a second (measured).
	maxSimCalls = 5_000_000
	// maxSimNodes and maxSimLinks bound nodes, and nodes x fanout x seeds, of the model p2pnode.
	maxSimNodes = 1000
	maxSimLinks = 10_000
)

// SimResult is the outcome of a simulation.
type SimResult experiment.Result

type simInput struct {
	Model    string  `query:"model" enum:"push,pull,push-pull,p2pnode" default:"push-pull"`
	Nodes    int     `query:"nodes" default:"1000" doc:"number of nodes; at most 1000 for p2pnode"`
	Fanout   int     `query:"fanout" default:"3" doc:"peers that a node gossips to, 1 to 32; at least 2 for p2pnode"`
	Interval string  `query:"interval" default:"200ms" maxLength:"32" doc:"length of a round, 1ms to 1h; p2pnode ignores it"`
	Latency  string  `query:"latency" default:"50ms" maxLength:"32" doc:"one-way delay of a link, 1ms to 500ms; only p2pnode uses it"`
	Loss     float64 `query:"loss" doc:"fraction of messages that are lost, 0 to 0.9"`
	Failed   float64 `query:"failed" doc:"fraction of nodes that crash just before the update, 0 to 0.9"`
	Seeds    int     `query:"seeds" doc:"number of runs; 0 selects 50, or 3 for p2pnode. nodes x fanout x seeds must be at most 5000000, or 10000 for p2pnode"`
	Seed     uint32  `query:"seed" default:"1" doc:"seed of the first run"`
}

// config returns the experiment that the request describes, if it is within the limits of the route.
func (in *simInput) config() (experiment.Config, error) {
	cfg := experiment.DefaultConfig(experiment.Model(in.Model))
	cfg.Nodes, cfg.Fanout, cfg.Loss, cfg.Failed, cfg.Seed = in.Nodes, in.Fanout, in.Loss, in.Failed, in.Seed
	if in.Seeds != 0 {
		cfg.Seeds = in.Seeds
	}
	var err error
	if cfg.Interval, err = input.Duration(in.Interval); err != nil {
		return cfg, invalid("query.interval", in.Interval, "must be a duration such as 200ms")
	}
	if cfg.Latency, err = input.Duration(in.Latency); err != nil {
		return cfg, invalid("query.latency", in.Latency, "must be a duration such as 50ms")
	}
	if bad := (*experiment.ConfigError)(nil); errors.As(cfg.Validate(), &bad) {
		return cfg, invalid("query."+bad.Field, bad.Value, bad.Want)
	}
	const hint = "ask for a smaller simulation, or run it with 'p2pnode sim run'"
	limit := int64(maxSimCalls)
	if cfg.Model == experiment.P2PNode {
		if limit = maxSimLinks; cfg.Nodes > maxSimNodes {
			return cfg, problem(node.CodeValidation, fmt.Sprintf("this route simulates at most %d nodes of the model p2pnode", maxSimNodes), hint)
		}
	}
	if size := int64(cfg.Nodes) * int64(cfg.Fanout) * int64(cfg.Seeds); size > limit {
		return cfg, problem(node.CodeValidation, fmt.Sprintf("nodes x fanout x seeds is %d, but this route allows %d for the model %s", size, limit, cfg.Model), hint)
	}
	return cfg, nil
}

func (s *Server) registerSim(api huma.API) {
	running := make(chan struct{}, 1) // one simulation at a time, so that they use at most one core
	route(api, operation(api, http.MethodGet, "/v1/sim", "sim", "Simulate how fast gossip spreads an update"),
		func(ctx context.Context, in *simInput) (*output[SimResult], error) {
			cfg, err := in.config()
			if err != nil {
				return nil, err
			}
			ctx, cancel := context.WithTimeout(ctx, simTimeout)
			defer cancel()
			select {
			case running <- struct{}{}:
				defer func() { <-running }()
			case <-ctx.Done():
				return nil, s.simFailure(ctx.Err())
			}
			result, err := experiment.Run(ctx, cfg, func(int) {
				select {
				case <-s.closing:
					cancel()
				default:
				}
			})
			if err != nil {
				return nil, s.simFailure(err)
			}
			return &output[SimResult]{SimResult(result)}, nil
		})
}

func (s *Server) simFailure(err error) *Error {
	if errors.Is(err, context.DeadlineExceeded) {
		return problem(node.CodeTimeout, fmt.Sprintf("the simulation did not finish within %s", simTimeout),
			"ask for fewer nodes, seeds or faults, or run it with 'p2pnode sim run'")
	}
	return s.fail(err, "")
}
