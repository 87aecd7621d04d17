// This file holds the ring commands that change this node's membership: join, ready and leave.

package main

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/ring"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) ringCommand() *cobra.Command {
	c := parent("ring", "Place keys on nodes with a consistent-hash ring",
		a.ringLsCommand(), a.ringJoinCommand(), a.ringGetCommand(), a.ringStatusCommand(), a.ringWatchCommand(), a.ringReadyCommand(), a.ringLeaveCommand())
	a.topicFlag(c.PersistentFlags())
	return c
}

// ringArgs is argsBetween for a command whose first argument is the name of a ring. It also checks --replicas.
func ringArgs(least int, names ...string) cobra.PositionalArgs {
	return cobra.MatchAll(argsBetween(least, names...), func(c *cobra.Command, args []string) error {
		if len(args) > 0 {
			if err := gossipstate.CheckName("ring", args[0]); err != nil {
				return usageError("%v", err)
			}
		}
		if r, err := c.Flags().GetInt("replicas"); err == nil && ring.CheckReplicas(r) != nil {
			return usageError("--replicas is %d; it must be 1 to %d", r, ring.MaxReplicas)
		}
		return nil
	})
}

func (a *app) ringJoinCommand() *cobra.Command {
	o := ring.DefaultOptions()
	c := &cobra.Command{
		Use:   "join NAME",
		Short: "Make this node a member of a ring",
		Long: `Make this node a member of the ring NAME. A ring exists while it has members. The membership survives restarts and lasts
until 'ring leave'. Joining again replaces all options.

With --handoff, the node receives writes at once, but serves reads only after 'ring ready'.`,
		Example: `  p2pnode ring join cache
  p2pnode ring join store --zone rack-1 --weight 4 --handoff`,
		Args: ringArgs(1, "NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			if err := o.Validate(); err != nil {
				return usageError("%v", err)
			}
			return a.ask(c.Context(), func(ctx context.Context, client *api.Client) error {
				r, err := client.JoinRing(ctx, args[0], api.RingOptions{
					Weight: o.Weight, Zone: o.Zone, DownAfterSeconds: new(o.DownAfter.Seconds()), Handoff: o.Handoff,
				})
				if err != nil {
					return err
				}
				if err := a.showMembership(r); err != nil {
					return err
				}
				if r.Self != nil && r.Self.State == ring.Joining.String() {
					a.note("copy the partitions that '%s' names, then run '%s'", a.next("ring", "watch", r.Name), a.next("ring", "ready", r.Name))
				}
				return nil
			})
		},
	}
	f := c.Flags()
	f.IntVar(&o.Weight, "weight", o.Weight, "share of the keys relative to the other members of the zone, 1 to 64")
	f.StringVar(&o.Zone, "zone", "", "failure domain, such as a rack; the replicas of a key are spread over zones")
	f.DurationVar(&o.DownAfter, "down-after", o.DownAfter, "how long the node remains an owner after it has died or stopped; 0 suits a cache")
	f.BoolVar(&o.Handoff, "handoff", false, "copy partitions before serving them, and let the others copy them before leaving")
	return c
}

// showMembership prints this node's place in a ring after a command has changed it.
func (a *app) showMembership(r api.RingSummary) error {
	switch {
	case a.json:
		return a.writeJSON(r)
	case a.quiet:
	case r.Self == nil:
		a.printf("this node has left ring %s\n", r.Name)
	default:
		zone := "no zone"
		if r.Self.Zone != "" {
			zone = "zone " + plain(r.Self.Zone)
		}
		a.printf("this node is %s in ring %s (%s), with weight %d and %s\n", r.Self.State, r.Name, count(r.Size, "member"), r.Self.Weight, zone)
	}
	return nil
}

func (a *app) ringReadyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "ready NAME [FINGERPRINT]",
		Short: "Report that this node has copied its partitions",
		Long: `Report that this node has copied all partitions that 'ring watch' has named, up to the change with FINGERPRINT. A joining node
becomes active, and leaving members stop waiting for this node. Only a node that joined with --handoff needs this command.

If the node may have gained more partitions since that change, the command fails with exit code 8. Without FINGERPRINT, it reports
the ring as it is now, whatever has been copied.`,
		Example: `  p2pnode ring ready store 3ed76bd222d72e7210977983f43ab2de`,
		Args:    ringArgs(1, "NAME", "FINGERPRINT"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.ask(c.Context(), func(ctx context.Context, client *api.Client) (err error) {
				var r api.RingSummary
				if len(args) == 2 {
					r, err = client.RingReady(ctx, args[0], args[1])
				} else {
					r, err = readyNow(ctx, client, args[0])
				}
				if err != nil {
					return err
				}
				return a.showMembership(r)
			})
		},
	}
}

// readyNow reports the latest fingerprint as ready. Right after a join, the node accepts none until all nodes have seen the join.
func readyNow(ctx context.Context, client *api.Client, name string) (api.RingSummary, error) {
	for change, err := range client.WatchRing(ctx, name, 1) {
		if err != nil {
			return api.RingSummary{}, err
		}
		if r, err := client.RingReady(ctx, name, change.Fingerprint); !answeredWith(err, node.CodeRingChanged) {
			return r, err
		}
	}
	return api.RingSummary{}, ctx.Err()
}

// answeredWith reports whether err is an error response with the given code.
func answeredWith(err error, code string) bool {
	e, ok := errors.AsType[*api.Error](err)
	return ok && e.Code == code
}

func (a *app) ringLeaveCommand() *cobra.Command {
	var force, noWait bool
	c := &cobra.Command{
		Use:   "leave NAME",
		Short: "Remove this node from a ring",
		Long: `Remove this node from the ring NAME. An active node that joined with --handoff keeps serving until all other members with
handoff that are up have run 'ring ready'. The command waits for that, without a time limit unless --timeout sets one. If it is
interrupted, the node continues to leave.`,
		Example: `  p2pnode ring leave cache
  p2pnode ring leave store --timeout 10m`,
		Args: ringArgs(1, "NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.talk(c.Context(), 0, func(ctx context.Context, client *api.Client) error {
				r, err := client.LeaveRing(ctx, args[0], api.LeaveRingOptions{Force: force})
				if err == nil && r.Self != nil && !noWait {
					r, err = a.awaitLeave(ctx, client, r)
				}
				if err != nil {
					return err
				}
				return a.showMembership(r)
			})
		},
	}
	c.Flags().BoolVar(&force, "force", false, "leave at once, without waiting for the others to copy anything")
	c.Flags().BoolVar(&noWait, "no-wait", false, "return once the handoff has begun")
	return c
}

// awaitLeave waits for the end of a handoff that has begun.
func (a *app) awaitLeave(ctx context.Context, client *api.Client, r api.RingSummary) (api.RingSummary, error) {
	if awaited := r.Self.WaitingFor; len(awaited) > 0 {
		a.note("waiting for %s to run 'p2pnode ring ready %s'", nameList(ctx, &names{node: client}, awaited), r.Name)
	}
	left, err := client.LeaveRing(ctx, r.Name, api.LeaveRingOptions{Wait: true})
	switch {
	case answeredWith(err, node.CodeNotFound): // the handoff ended between the two requests
		rings, err := client.Rings(ctx)
		if i := slices.IndexFunc(rings, func(s api.RingSummary) bool { return s.Name == r.Name }); i >= 0 {
			return rings[i], nil
		}
		return api.RingSummary{Name: r.Name, Fingerprint: ring.NewTable(r.Name, nil).Fingerprint().String()}, err
	case errors.Is(err, context.DeadlineExceeded):
		return left, node.NewError(node.CodeTimeout, err, "the handoff has not finished; the node continues to leave ring "+r.Name,
			"'"+a.next("ring", "status", r.Name)+"' shows which members it waits for")
	}
	return left, err
}

// nameList returns the names of the given peers, separated by commas.
func nameList(ctx context.Context, who *names, ids []string) string {
	all := make([]string, len(ids))
	for i, id := range ids {
		all[i] = who.of(ctx, id)
	}
	return strings.Join(all, ", ")
}
