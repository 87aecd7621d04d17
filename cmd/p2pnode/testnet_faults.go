package main

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/input"
	"github.com/p2pnode/p2pnode/testnet"
)

// testnetFaultCommands returns the commands that inject and end faults. Each prints the faults that are then active.
func (a *app) testnetFaultCommands(o *testnet.Options) []*cobra.Command {
	fault := func(c *cobra.Command, change func(context.Context, testnet.Options, []string) error) *cobra.Command {
		c.RunE = func(c *cobra.Command, args []string) error {
			if err := change(c.Context(), a.testnetOptions(o), args); err != nil {
				return err
			}
			faults, err := testnet.ActiveFaults(a.testnetOptions(o))
			switch {
			case err != nil:
				return err
			case a.json:
				return a.writeJSON(faults)
			case !a.quiet:
				a.printf("faults: %s\n", cmp.Or(faults.String(), "none"))
			}
			return nil
		}
		return c
	}
	return []*cobra.Command{
		fault(&cobra.Command{
			Use:   "partition GROUP [/ GROUP...]",
			Short: "Drop all packets between groups of nodes",
			Long: `Silently drop all packets between the groups, on existing connections too. The nodes that you do not name form one more group.
A new partition replaces the previous one, and 'p2pnode testnet heal' ends it.

  p2pnode testnet partition n1,n2 / n3,n4,n5
  p2pnode testnet partition n3    # isolates n3`,
		}, func(ctx context.Context, o testnet.Options, args []string) error {
			var groups [][]string
			for group := range strings.SplitSeq(strings.Join(args, " "), "/") {
				groups = append(groups, slices.DeleteFunc(input.List(strings.TrimSpace(group)), func(name string) bool { return name == "" }))
			}
			return testnet.Partition(ctx, o, groups)
		}),
		fault(&cobra.Command{Use: "heal", Short: "End the partition, the delay and the loss", Args: exactArgs()},
			func(ctx context.Context, o testnet.Options, _ []string) error { return testnet.Heal(ctx, o) }),
		fault(&cobra.Command{Use: "pause nX", Short: "Freeze a node with SIGSTOP", Args: oneTestnetNode},
			func(ctx context.Context, o testnet.Options, args []string) error {
				return testnet.Pause(ctx, o, args[0])
			}),
		fault(&cobra.Command{Use: "resume nX", Short: "Let a paused node continue", Args: oneTestnetNode},
			func(ctx context.Context, o testnet.Options, args []string) error {
				return testnet.Resume(ctx, o, args[0])
			}),
		fault(&cobra.Command{
			Use:   "delay DURATION",
			Short: "Delay every packet between nodes",
			Long: `Delay every packet between two nodes by DURATION, at most 10s. A round trip takes twice as long. 0 ends the delay.

  p2pnode testnet delay 100ms`,
			Args: exactArgs("DURATION"),
		}, func(ctx context.Context, o testnet.Options, args []string) error {
			d, err := input.Duration(args[0])
			if err != nil {
				return usageError("the delay %q is not a duration such as 100ms", args[0])
			}
			return testnet.Delay(ctx, o, d)
		}),
		fault(&cobra.Command{
			Use:   "loss PERCENT",
			Short: "Drop a share of the packets between nodes",
			Long: `Drop PERCENT of the packets between nodes at random, at most 90%. 0 ends the loss. Over TCP, a dropped packet shows as the delay
of its retransmission.

  p2pnode testnet loss 20%`,
			Args: exactArgs("PERCENT"),
		}, func(ctx context.Context, o testnet.Options, args []string) error {
			percent, err := input.Float(strings.TrimSuffix(args[0], "%"))
			if err != nil {
				return usageError("the loss %q is not a percentage such as 20%%", args[0])
			}
			return testnet.Loss(ctx, o, percent/100)
		}),
	}
}

func (a *app) testnetAddCommand(o *testnet.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "add",
		Short: "Start one more node, with the settings of n1",
		Args:  exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			n, err := testnet.Add(c.Context(), a.testnetOptions(o))
			if err != nil {
				return err
			}
			return a.showTestnetNode(n, "%s added (pid %d)\n", n.Name, n.PID)
		},
	}
}
