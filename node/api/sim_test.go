package api_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/sim/experiment"
	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
)

func TestSimulationOverTheAPIMatchesALocalRun(t *testing.T) {
	t.Parallel()
	s := serve(t, idleNode)
	for _, model := range experiment.Models() {
		cfg := experiment.DefaultConfig(model)
		cfg.Nodes, cfg.Fanout, cfg.Loss, cfg.Failed, cfg.Seeds, cfg.Seed = 6, 2, 0.1, 0.2, 1, 0
		want, err := experiment.Run(t.Context(), cfg, nil)
		require.NoError(t, err)
		got, err := s.client.Simulate(t.Context(), cfg)
		require.NoError(t, err)
		require.Equal(t, SimResult(want), got)
	}

	want, err := experiment.Run(t.Context(), experiment.DefaultConfig(experiment.PushPull), nil)
	require.NoError(t, err)
	var got experiment.Result
	require.NoError(t, json.Unmarshal([]byte(s.raw("GET", "/v1/sim", "").body), &got))
	require.Equal(t, want, got, "the route has the defaults of the package")
}

func TestSimulationOverALimitIsRefused(t *testing.T) {
	t.Parallel()
	s := serve(t, idleNode)
	for query, want := range map[string]string{
		"nodes=1":                  "must be 2 to 1000000",
		"loss=NaN":                 "query.loss",
		"seeds=-1":                 "must be 1 to 1000",
		"interval=5":               "must be a duration",
		"model=flood":              "query.model",
		"nodes=1000000":            "nodes x fanout x seeds is 150000000",
		"model=p2pnode&nodes=1001": "at most 1000 nodes",
		"model=p2pnode&seeds=4":    "allows 10000",
	} {
		body := s.raw("GET", "/v1/sim?"+query, "").body
		require.Equal(t, node.CodeValidation, object(t, body)["code"], query)
		require.Contains(t, string(body), want, query)
	}
}
