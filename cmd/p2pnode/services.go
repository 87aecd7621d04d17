package main

// This file holds the command service and its subcommands that change this node's instances.

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/input"
)

func (a *app) serviceCommand() *cobra.Command {
	c := parent("service", "Offer services, and find their healthy instances",
		a.serviceRegisterCommand(), a.serviceDeregisterCommand(), a.serviceLsCommand(), a.serviceWatchCommand(), a.serviceMaintenanceCommand())
	c.Aliases = []string{"services"}
	return c
}

// checkServiceNames returns a usage error unless each of names is valid for a service or an instance.
func checkServiceNames(what string, names []string) error {
	for _, name := range names {
		if err := service.CheckName(what, name); err != nil {
			return usageError("%v", err)
		}
	}
	return nil
}

func (a *app) serviceRegisterCommand() *cobra.Command {
	var d service.Definition
	var meta []string
	var interval, timeout duration
	c := &cobra.Command{
		Use:   "register NAME --port N",
		Short: "Offer an instance of a service on this node",
		Long: `Offer an instance of a service on this node, until 'p2pnode service deregister'. It survives restarts. Registering the same ID
again replaces the instance, so give each further instance on this node its own --id.

An instance is healthy while its check passes, its node is neither dead nor gone, and it is not in maintenance. This node runs the
check. All members can read the registration, including the check's URL.

A table [[service]] in config.toml takes the same settings, keeps its check private, and can also have a check_command.`,
		Example: `  p2pnode service register web --port 8080 --check-http http://127.0.0.1:8080/health
  p2pnode service register web --id web-2 --port 8081 --tag canary
  p2pnode service register db --address 10.0.0.7 --port 5432 --check-tcp 10.0.0.7:5432 --interval 2s`,
		Args: exactArgs("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			if !c.Flags().Changed("port") {
				return usageError("missing --port")
			}
			d.Name, d.Interval, d.Timeout, d.Meta = args[0], interval.d, timeout.d, map[string]string{}
			for _, pair := range meta {
				key, value, _ := strings.Cut(pair, "=")
				d.Meta[key] = value
			}
			return a.registerService(c.Context(), d)
		},
	}
	f := c.Flags()
	f.IntVar(&d.Port, "port", 0, "port on which the instance serves")
	f.Var((*nonEmpty)(&d.ID), "id", "name of the instance among those of this node (default: NAME)")
	f.Var((*nonEmpty)(&d.Address), "address", "IP address or host name of the instance (default: this node's address)")
	f.BoolVar(&d.DualStack, "dual-stack", false, "list the instance under this node's IPv4 and IPv6 addresses")
	f.StringArrayVar(&d.Tags, "tag", nil, "add this `TAG`, which can be any text; repeat the flag for several")
	f.StringArrayVar(&meta, "meta", nil, "add this `KEY=VALUE`; repeat the flag for several")
	f.Var((*nonEmpty)(&d.CheckHTTP), "check-http", "`URL` that must answer with a status from 200 to 299")
	f.Var((*nonEmpty)(&d.CheckTCP), "check-tcp", "`HOST:PORT` that must accept a connection")
	f.Var(&interval, "interval", "time between two checks (default 10s)")
	f.Var(&timeout, "check-timeout", "how long one check may take (default 5s)")
	return c
}

func (a *app) registerService(ctx context.Context, d service.Definition) error {
	if e, invalid := errors.AsType[*service.FieldError](d.Validate()); invalid {
		renamed := map[string]string{"name": "NAME", "tags": "--tag", "timeout": "--check-timeout"}
		return usageError("%s %s: %s", firstOf(renamed[e.Field], "--"+strings.ReplaceAll(e.Field, "_", "-")), e.Value, e.Want)
	}
	return a.ask(ctx, func(ctx context.Context, node *api.Client) error {
		i, err := node.RegisterService(ctx, firstOf(d.ID, d.Name), api.ServiceRegistration{
			Name: d.Name, Port: d.Port, Address: d.Address, DualStack: d.DualStack, Tags: d.Tags, Meta: d.Meta,
			CheckHTTP: d.CheckHTTP, CheckTCP: d.CheckTCP, Interval: d.Interval.String(), Timeout: d.Timeout.String(),
		})
		if err != nil {
			return err
		}
		return a.showServiceResult(i, "registered "+plain(i.ID)+" at "+endpointOf(i)+": "+a.instanceStatus(i))
	})
}

func (a *app) serviceDeregisterCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "deregister ID",
		Aliases: []string{"del", "rm"},
		Short:   "Remove an instance of this node",
		Long:    "Remove an instance that was registered on this node. Its ID is the name of its service, unless it was registered with --id.",
		Example: "  p2pnode service deregister web",
		Args:    exactArgs("ID"),
		RunE: func(c *cobra.Command, args []string) error {
			if err := checkServiceNames("ID", args); err != nil {
				return err
			}
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				i, err := node.DeregisterService(ctx, args[0])
				if err != nil {
					return err
				}
				return a.showServiceResult(i, "deregistered "+plain(i.ID))
			})
		},
	}
}

func (a *app) serviceMaintenanceCommand() *cobra.Command {
	var m api.ServiceMaintenance
	c := &cobra.Command{
		Use:   "maintenance [ID] on|off",
		Short: "Take an instance, or all of this node, out of service",
		Long: `Make an instance of this node unhealthy, whatever its check reports, or end that. The switch survives restarts.

Without ID, set the switch of the whole node, which also covers instances that are added later. An instance is in maintenance while
either its own switch or the node's is on.`,
		Example: `  p2pnode service maintenance web on --reason 'deploying v2'
  p2pnode service maintenance web off
  p2pnode service maintenance on`,
		Args: argsBetween(1, "on or off", "ID"),
		RunE: func(c *cobra.Command, args []string) (err error) {
			ids, position := args[:len(args)-1], args[len(args)-1]
			if m.Enabled, err = input.Bool(position); err != nil {
				return usageError("the last argument must be on or off, not %.80q", position)
			}
			if err := checkServiceNames("ID", ids); err != nil {
				return err
			}
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				set, err := node.SetMaintenance(ctx, firstOf(ids...), m)
				if err != nil {
					return err
				}
				if position = "off"; set.Enabled {
					position = "on"
				}
				return a.showServiceResult(set, "maintenance of "+firstOf(firstOf(ids...), "this node")+" is "+position)
			})
		},
	}
	c.Flags().StringVar(&m.Reason, "reason", "", "text that all nodes show with the status")
	return c
}

func (a *app) showServiceResult(result any, line string) error {
	if a.json {
		return a.writeJSON(result)
	}
	if !a.quiet {
		a.printf("%s\n", line)
	}
	return nil
}
