package main

import (
	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/testnet"
)

func (a *app) testnetKillCommand(o *testnet.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "kill nX",
		Short: "Kill a node with SIGKILL to simulate a crash",
		Args:  oneTestnetNode,
		RunE: func(c *cobra.Command, args []string) error {
			n, err := testnet.Kill(c.Context(), a.testnetOptions(o), args[0])
			if err != nil {
				return err
			}
			return a.showTestnetNode(n, "%s killed\n", n.Name)
		},
	}
}
