package main

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) rttCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "rtt PEER [PEER]",
		Short: "Estimate the round-trip time between two members",
		Long: `Estimate the round-trip time from this node to a member, or between two members, from their network coordinates. Nothing is sent;
use 'p2pnode ping' for a measurement. With --quiet, print only the number of seconds.

Both members must run with network.coordinates = true or 'run --coordinates'. The first estimate is available about 10 seconds
after they have started, and improves during the first minute. The exit code is 4 if a member has no coordinate.`,
		Example: `  p2pnode testnet up -n 3 --coordinates
  p2pnode --node n1 rtt n2
  p2pnode --node n1 rtt n2 n3
  p2pnode --node n1 members --sort rtt`,
		Args: argsBetween(1, "PEER", "PEER"),
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 1 {
				args = []string{"", args[0]}
			}
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				rtt, err := node.RTT(ctx, args[0], args[1])
				switch {
				case err != nil:
					return err
				case a.json:
					return a.writeJSON(struct {
						Schema string `json:"schema"`
						api.RTT
					}{"p2pnode.rtt/v1", rtt})
				case a.quiet:
					a.printf("%s\n", strconv.FormatFloat(rtt.Seconds, 'f', 6, 64))
				default:
					a.printf("%s to %s: about %s\n", called(rtt.FromName, rtt.From), called(rtt.ToName, rtt.To), short(seconds(rtt.Seconds)))
				}
				return nil
			})
		},
	}
}

// roundTrips returns the estimated round trip from the node to each member that has a coordinate, in seconds by peer ID.
func roundTrips(ctx context.Context, node *api.Client) (map[string]float64, error) {
	if _, err := node.RTT(ctx, "", ""); err != nil { // explains why the node itself has no coordinate
		return nil, err
	}
	coordinates, err := node.Coordinates(ctx)
	rtts := map[string]float64{}
	for _, c := range coordinates {
		if c.Seconds != nil {
			rtts[c.ID] = *c.Seconds
		}
	}
	return rtts, err
}
