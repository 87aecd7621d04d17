package main

import (
	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/testnet"
)

func (a *app) testnetExecCommand(o *testnet.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "exec nX -- CMD...",
		Short: "Run a command against one node",
		Long: `Run CMD with environment variables that make p2pnode connect to node nX. CMD inherits standard input, and its exit code is returned.

  p2pnode testnet exec n2 -- p2pnode state set hello world`,
		Args: func(c *cobra.Command, args []string) error {
			if c.ArgsLenAtDash() != 1 || len(args) < 2 {
				return usageError("usage: p2pnode testnet exec nX -- CMD...")
			}
			return nil
		},
		RunE: func(_ *cobra.Command, args []string) error {
			return testnet.Exec(a.testnetOptions(o), args[0], args[1:])
		},
	}
}
