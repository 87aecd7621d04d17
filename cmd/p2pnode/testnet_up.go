package main

import (
	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/testnet"
)

func (a *app) testnetUpCommand(o *testnet.Options) *cobra.Command {
	var n int
	c := &cobra.Command{
		Use:   "up -n N",
		Short: "Start N nodes and wait until they converge",
		Long: `Start N nodes as separate processes on free loopback ports, and wait until all of them hold the same state.

To run another command against one of them, pass --node nX or --node NAME/nX.`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			r, err := testnet.Up(c.Context(), a.testnetOptions(o), n)
			if err != nil {
				return err
			}
			return a.showReport(r)
		},
	}
	c.Flags().IntVarP(&n, "nodes", "n", 5, "number of nodes")
	c.Flags().BoolVar(&o.Coordinates, "coordinates", false, "enable network coordinates on all nodes, for 'p2pnode rtt'")
	c.Flags().IntVar(&o.Voters, "voters", 0, "make the first K nodes the voters of a consensus group, for locks and total order")
	c.Flags().BoolVar(&o.Browsers, "browsers", false, "listen on WebSocket, WebTransport and WebRTC too")
	return c
}
