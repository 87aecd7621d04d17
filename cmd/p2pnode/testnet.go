package main

import (
	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/testnet"
)

func (a *app) testnetCommand() *cobra.Command {
	o := testnet.Options{Name: testnet.DefaultName}
	c := parent("testnet", "Run a test network on this machine",
		a.testnetUpCommand(&o), a.testnetDownCommand(&o), a.testnetStatusCommand(&o), a.testnetKillCommand(&o),
		a.testnetRestartCommand(&o), a.testnetLogsCommand(&o), a.testnetExecCommand(&o), a.testnetAddCommand(&o))
	c.AddCommand(a.testnetFaultCommands(&o)...)
	c.PersistentFlags().Var((*nonEmpty)(&o.Name), "name", "name of the testnet; several can run at the same time")
	return c
}

// testnetOptions returns a copy of o with --timeout as its deadline.
func (a *app) testnetOptions(o *testnet.Options) testnet.Options {
	with := *o
	with.Deadline = a.timeout.d
	return with
}

func (a *app) showReport(r testnet.Report) error {
	if a.json {
		return r.WriteJSON(a.out)
	}
	if a.quiet {
		return nil
	}
	return r.WriteText(a.out)
}

// showTestnetNode reports a change of n: as JSON, or with the message.
func (a *app) showTestnetNode(n testnet.Node, format string, args ...any) error {
	if a.json {
		return a.writeJSON(n)
	}
	if !a.quiet {
		a.printf(format, args...)
	}
	return nil
}

// oneTestnetNode requires the name of a node as the only argument.
func oneTestnetNode(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return usageError("missing the name of a node, as in '%s n3'", c.CommandPath())
	}
	return exactArgs("nX")(c, args)
}
