package main

import (
	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/testnet"
)

func (a *app) testnetRestartCommand(o *testnet.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "restart nX",
		Short: "Restart a node with the same files and ports",
		Args:  oneTestnetNode,
		RunE: func(c *cobra.Command, args []string) error {
			n, err := testnet.Restart(c.Context(), a.testnetOptions(o), args[0])
			if err != nil {
				return err
			}
			return a.showTestnetNode(n, "%s restarted (pid %d)\n", n.Name, n.PID)
		},
	}
}
