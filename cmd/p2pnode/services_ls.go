package main

// This file holds the commands that read the service catalog.

import (
	"cmp"
	"context"
	"encoding/json"
	"net"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/program"
)

func serviceFilterFlags(c *cobra.Command, f *api.ServiceFilter) {
	c.Flags().StringArrayVar(&f.Tags, "tag", nil, "only instances with this `TAG`; repeat the flag to require several")
	c.Flags().BoolVar(&f.Healthy, "healthy", false, "only healthy instances")
}

func (a *app) serviceLsCommand() *cobra.Command {
	var f api.ServiceFilter
	c := &cobra.Command{
		Use:   "ls [NAME]",
		Short: "List the instances of one service or of all",
		Long: `List the instances of one service or of all, with their status. With --quiet, print only ADDRESS:PORT of each.

The exit code is 4 if no node offers NAME, and 3 if this node has not yet synced with its network.`,
		Example: `  p2pnode service ls
  p2pnode service ls web --healthy --tag v2 --quiet`,
		Args: argsBetween(0, "NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			if err := checkServiceNames("NAME", args); err != nil {
				return err
			}
			f.Name = firstOf(args...)
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				list, err := node.Services(ctx, f)
				if err != nil {
					return err
				}
				if a.json {
					return a.writeJSON(list)
				}
				return a.showInstances(list.Items)
			})
		},
	}
	serviceFilterFlags(c, &f)
	return c
}

func (a *app) showInstances(all []api.ServiceInstance) error {
	slices.SortStableFunc(all, func(x, y api.ServiceInstance) int {
		return cmp.Or(cmp.Compare(x.Name, y.Name), cmp.Compare(x.NodeName, y.NodeName))
	})
	if a.quiet {
		for _, i := range all {
			a.printf("%s\n", endpointOf(i))
		}
		return nil
	}
	t := a.table("SERVICE", "ID", "NODE", "ADDRESS", "TAGS", "STATUS")
	for _, i := range all {
		t.row(plain(i.Name), plain(i.ID), instanceNode(i), endpointOf(i), instanceTags(i), a.instanceStatus(i))
	}
	return t.write()
}

func instanceNode(i api.ServiceInstance) string {
	return cell(firstOf(i.NodeName, shortID(i.Node)), 32)
}

func instanceTags(i api.ServiceInstance) string { return cell(strings.Join(i.Tags, ","), 40) }

// endpointOf returns ADDRESS:PORT, or ADDRESS without a port. An unknown address is not left empty, which programs would read as
// their own machine.
func endpointOf(i api.ServiceInstance) string {
	host := plain(firstOf(i.Address, none))
	if i.Port == 0 {
		return host
	}
	return net.JoinHostPort(host, strconv.Itoa(i.Port))
}

func (a *app) instanceStatus(i api.ServiceInstance) string {
	status := a.status(plain(i.Status))
	if why := map[string]string{"failing": i.Output, "maintenance": i.Reason}[i.Status]; why != "" {
		status += " (" + plain(why) + ")"
	}
	if i.Stale {
		status += " (stale)"
	} else if i.Restarting {
		status += " (node restarting)"
	}
	return status
}

func (a *app) serviceWatchCommand() *cobra.Command {
	var f api.ServiceFilter
	var quiet duration
	c := &cobra.Command{
		Use:   "watch [NAME] [-- CMD ARG...]",
		Short: "Print changes of instances as they happen",
		Long: `Print the instances of one service or of all, and then each change, until interrupted. With --json, each line is the whole list.

With CMD, run the command at the start and after each change, one run at a time. It receives the whole list as JSON on standard
input. Changes during a run lead to one further run. It never runs while the node has not synced with its network.

A watch with CMD or --reconnect survives a restart of the node. Any other watch exits with 3 when the node stops.`,
		Example: `  p2pnode service watch web
  p2pnode service watch web --healthy --debounce 200ms -- ./render-and-reload.sh`,
		Args: argsThenCommand("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			args, argv := splitCommand(c, args)
			f.Name = firstOf(args...)
			switch err := checkServiceNames("NAME", args); {
			case err != nil:
				return err
			case argv != nil:
				return a.runOnServices(c.Context(), f, quiet.d, argv)
			case quiet.set:
				return usageError("--debounce needs CMD")
			}
			return a.watching(c.Context(), func(ctx context.Context, node *api.Client) error { return a.watchServices(ctx, node, f) })
		},
	}
	serviceFilterFlags(c, &f)
	debounceFlag(c, &quiet)
	return a.reconnectFlag(c)
}

func (a *app) watchServices(ctx context.Context, node *api.Client, f api.ServiceFilter) error {
	var last []api.ServiceInstance
	err := each(node.WatchServices(ctx, f), func(list api.ServiceInstances) error {
		if a.json {
			return a.writeJSON(list)
		}
		for _, i := range changedInstances(last, list.Items) {
			a.printf("%s  %s  %s  %s  %s  %s  %s\n", time.Now().Format(time.TimeOnly),
				plain(i.Name), plain(i.ID), instanceNode(i), endpointOf(i), instanceTags(i), a.instanceStatus(i))
		}
		last = list.Items
		return nil
	})
	return cmp.Or(err, ended(ctx))
}

// changedInstances returns the instances that are new or differ, and then those that are gone, with the status "removed".
func changedInstances(old, now []api.ServiceInstance) (changed []api.ServiceInstance) {
	key := func(i api.ServiceInstance) [3]string { return [3]string{i.Name, i.Node, i.ID} }
	unseen := map[[3]string]api.ServiceInstance{}
	for _, i := range old {
		unseen[key(i)] = i
	}
	for _, i := range now {
		if !reflect.DeepEqual(i, unseen[key(i)]) {
			changed = append(changed, i)
		}
		delete(unseen, key(i))
	}
	for _, i := range old {
		if _, gone := unseen[key(i)]; gone {
			i.Status = "removed"
			changed = append(changed, i)
		}
	}
	return changed
}

// runOnServices runs argv for the lists that f selects. It always debounces, so that a slow command skips outdated lists.
func (a *app) runOnServices(ctx context.Context, f api.ServiceFilter, quiet time.Duration, argv []string) error {
	return a.reconnecting(ctx, func(ctx context.Context, node *api.Client) error {
		watch := func(ctx context.Context, changed func(api.ServiceInstances) error) error {
			return each(node.WatchServices(ctx, f), changed)
		}
		return debounce(ctx, max(quiet, time.Millisecond), watch, func(list api.ServiceInstances, n int) error {
			input, err := json.Marshal(list)
			if err != nil {
				return err
			}
			return a.runWatcher(ctx, argv, firstOf(f.Name, "all services"), append(input, '\n'),
				append(program.EventEnv("service", f.Name, "", ""), changesVariable(n))...)
		})
	})
}
