package dashboard

import (
	"context"

	"github.com/p2pnode/p2pnode/node/api"
)

type miner struct {
	api.MiningReport
	Node    string   `json:"node"`
	Rate    float64  `json:"rate"`
	Workers int      `json:"workers"`
	State   string   `json:"state"` // running, waiting or idle
	Jobs    []string `json:"jobs,omitempty"`
}

// readMiners returns the nodes that are mining, and the viewed node if it has within the last minute.
func readMiners(ctx context.Context, c *api.Client) (miners []miner) {
	all, _ := c.Miners(ctx, false)
	for _, m := range all {
		shown := miner{MiningReport: m.Report, Node: m.Node, Rate: m.Rate, State: "idle"}
		for _, j := range m.Jobs {
			shown.Jobs, shown.Workers, shown.State = append(shown.Jobs, j.Job.ID), m.Workers, "running"
			if j.Job.Waiting != nil {
				shown.State = "waiting"
			}
		}
		if m.Report.Chain != "" {
			miners = append(miners, shown)
		}
	}
	return miners
}
