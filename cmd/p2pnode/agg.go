package main

// This file holds the command agg and its subcommands that change this node's gauges.

import (
	"context"
	"errors"
	"math"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/aggregate"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/input"
)

func (a *app) aggCommand() *cobra.Command {
	c := parent("agg", "Report numbers, and compute their sum, mean and quantiles over all members",
		a.aggSetCommand(), a.aggGetCommand(), a.aggLsCommand(), a.aggDelCommand())
	a.topicFlag(c.PersistentFlags())
	return c
}

// gaugeArgs requires the named arguments, of which the first is the name of a gauge.
func gaugeArgs(names ...string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if err := exactArgs(names...)(c, args); err != nil {
			return err
		}
		if err := gossipstate.CheckName("gauge", args[0]); err != nil {
			return usageError("%v", err)
		}
		return nil
	}
}

func (a *app) aggSetCommand() *cobra.Command {
	var o api.GaugeOptions
	var ttl duration
	c := &cobra.Command{
		Use:   "set NAME VALUE",
		Short: "Report this node's value of a gauge",
		Long: `Report this node's value of a gauge. It counts while the node is alive or suspect. A node can report 32 gauges.

To limit traffic, a node publishes its changes at most once a second, and less often when more than four members report gauges.
For a value that changes quickly in a large network, use --estimate on all nodes that report it.`,
		Example: `  p2pnode agg set load 0.75
  p2pnode agg set queue.depth 120 --ttl 1m
  p2pnode agg set requests 5400 --estimate
  p2pnode agg set temperature -- -5`,
		Args: gaugeArgs("NAME", "VALUE"),
		RunE: func(c *cobra.Command, args []string) error {
			value, err := input.Float(args[1])
			if err != nil {
				return usageError("VALUE %.80q %v", args[1], err)
			}
			if math.IsNaN(value) || math.Abs(value) > aggregate.MaxValue {
				return usageError("VALUE %.80q is not a number between %g and %g", args[1], -aggregate.MaxValue, aggregate.MaxValue)
			}
			o.TTL = ttl.d
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				change, err := node.SetGauge(ctx, args[0], value, o)
				if err != nil {
					return err
				}
				return a.showGaugeChange(change, "= "+statistic(&value))
			})
		},
	}
	c.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		if e, ok := errors.AsType[*pflag.NotExistError](err); ok && strings.IndexAny(e.GetSpecifiedShortnames(), ".0123456789") == 0 {
			return usageError("a negative VALUE must follow all flags and --, as in: p2pnode agg set NAME -- -%s", plain(e.GetSpecifiedShortnames()))
		}
		return flagError(c, err)
	})
	c.Flags().BoolVar(&o.Estimate, "estimate", false, "average the values by push-sum gossip instead of replicating them")
	c.Flags().Var(&ttl, "ttl", "withdraw the value unless it is set again within this time, such as 1m")
	return c
}

func (a *app) aggDelCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "del NAME",
		Short:   "Withdraw this node's value of a gauge",
		Example: "  p2pnode agg del load",
		Args:    gaugeArgs("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				change, err := node.DeleteGauge(ctx, args[0])
				if err != nil {
					return err
				}
				return a.showGaugeChange(change, "deleted")
			})
		},
	}
}

func (a *app) showGaugeChange(change api.GaugeChange, what string) error {
	if a.json {
		return a.writeJSON(change)
	}
	if change.DelaySeconds > 0 {
		what += "  (will be published in " + span(seconds(change.DelaySeconds)) + ")"
	}
	if !a.quiet {
		a.printf("%s %s\n", plain(change.Name), what)
	}
	return nil
}
