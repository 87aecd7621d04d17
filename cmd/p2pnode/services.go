package main

// This file holds the command service and its subcommands that change this node's instances.

import (
	"context"
	"errors"
	"net/http"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/input"
)

func (a *app) serviceCommand() *cobra.Command {
	c := parent("service", "Offer services, and find their healthy instances",
		a.serviceRegisterCommand(), a.serviceDeregisterCommand(), a.serviceRenewCommand(),
		a.serviceLsCommand(), a.serviceWatchCommand(), a.serviceMaintenanceCommand())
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
	var meta, headers []string
	var interval, timeout, ttl duration
	c := &cobra.Command{
		Use:   "register NAME [--port N]",
		Short: "Offer an instance of a service on this node",
		Long: `Offer an instance of a service on this node, until 'p2pnode service deregister'. It survives restarts. Registering the same ID
again replaces the instance, so give each further instance on this node its own --id.

An instance is healthy while its check passes, its node is neither dead nor gone, and it is not in maintenance. This node runs the
check, and repeats it within 1s after a first failure. All members can read the registration, except for the check's
headers, its TLS settings, and the credentials and query of its URL.

A table [[service]] in config.toml takes the same settings, keeps its check private, and can also have a check_command.`,
		Example: `  p2pnode service register web --port 8080 --check-http http://127.0.0.1:8080/health
  p2pnode service register web --id web-2 --port 8081 --tag canary
  p2pnode service register db --address 10.0.0.7 --port 5432 --check-tcp 10.0.0.7:5432 --interval 2s
  p2pnode service register worker --port 9000 --check-ttl 30s`,
		Args: exactArgs("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			d.Name, d.Interval, d.Timeout, d.Meta = args[0], interval.d, timeout.d, map[string]string{}
			for _, pair := range meta {
				key, value, _ := strings.Cut(pair, "=")
				d.Meta[key] = value
			}
			if d.CheckTTL = ttl.d; ttl.set && ttl.d == 0 {
				return usageError("--check-ttl 0s: must be from 100ms to 24h")
			}
			if err := setHTTPOptions(&d, headers); err != nil {
				return err
			}
			return a.registerService(c.Context(), d)
		},
	}
	f := c.Flags()
	f.IntVar(&d.Port, "port", 0, "port on which the instance serves, if it has one")
	f.Var((*nonEmpty)(&d.ID), "id", "name of the instance among those of this node (default: NAME)")
	f.Var((*nonEmpty)(&d.Address), "address", "IP address or host name of the instance (default: this node's address)")
	f.BoolVar(&d.DualStack, "dual-stack", false, "list the instance under this node's IPv4 and IPv6 addresses")
	f.StringArrayVar(&d.Tags, "tag", nil, "add this `TAG`, which can be any text; repeat the flag for several")
	f.StringArrayVar(&meta, "meta", nil, "add this `KEY=VALUE`; repeat the flag for several")
	f.Var((*nonEmpty)(&d.CheckHTTP), "check-http", "`URL` that must answer with a status from 200 to 299")
	f.Var((*nonEmpty)(&d.CheckTCP), "check-tcp", "`HOST:PORT` that must accept a connection")
	f.Var(&interval, "interval", "time between two checks (default 10s)")
	f.Var(&timeout, "check-timeout", "how long one check may take (default 5s)")
	f.IntVar(&d.Rise, "rise", 0, "passes in a row that end a failure (default 1)")
	f.IntVar(&d.Fall, "fall", 0, "failures in a row that make the instance fail (default 2)")
	f.Var(&ttl, "check-ttl", "fail unless 'p2pnode service renew' runs this often")
	f.StringArrayVar(&headers, "check-header", nil, "send this `NAME:VALUE` with the HTTP check; repeat the flag for several")
	f.Var((*nonEmpty)(&d.CheckServerName), "check-server-name", "`NAME` that the server's certificate must have")
	f.Var((*nonEmpty)(&d.CheckCAFile), "check-ca-file", "PEM `FILE` on the node with the authorities to trust")
	f.BoolVar(&d.CheckSkipVerify, "check-skip-verify", false, "accept any certificate")
	return c
}

// setHTTPOptions adds the headers to d, and makes the path of its CA file absolute.
func setHTTPOptions(d *service.Definition, headers []string) (err error) {
	d.CheckHeaders = map[string]string{}
	for _, header := range headers {
		name, value, found := strings.Cut(header, ":")
		if !found {
			return usageError("--check-header must be NAME:VALUE, such as 'Host: shop.example'")
		}
		name = http.CanonicalHeaderKey(name)
		if _, repeated := d.CheckHeaders[name]; repeated {
			return usageError("--check-header %q is repeated: join its values with commas", name)
		}
		d.CheckHeaders[name] = strings.TrimSpace(value)
	}
	if d.CheckCAFile != "" {
		d.CheckCAFile, err = filepath.Abs(d.CheckCAFile)
	}
	return err
}

func (a *app) registerService(ctx context.Context, d service.Definition) error {
	if e, invalid := errors.AsType[*service.FieldError](d.Validate()); invalid {
		renamed := map[string]string{
			"name": "NAME", "tags": "--tag", "timeout": "--check-timeout", "check_headers": "--check-header",
		}
		return usageError("%s %s: %s", firstOf(renamed[e.Field], "--"+strings.ReplaceAll(e.Field, "_", "-")), e.Value, e.Want)
	}
	var ttl string
	if d.CheckTTL != 0 {
		ttl = d.CheckTTL.String()
	}
	return a.ask(ctx, func(ctx context.Context, node *api.Client) error {
		i, err := node.RegisterService(ctx, firstOf(d.ID, d.Name), api.ServiceRegistration{
			Name: d.Name, Port: d.Port, Address: d.Address, DualStack: d.DualStack, Tags: d.Tags, Meta: d.Meta,
			CheckHTTP: d.CheckHTTP, CheckTCP: d.CheckTCP, Interval: d.Interval.String(), Timeout: d.Timeout.String(),
			Rise: d.Rise, Fall: d.Fall, CheckTTL: ttl, CheckHeaders: d.CheckHeaders,
			CheckServerName: d.CheckServerName, CheckCAFile: d.CheckCAFile, CheckSkipVerify: d.CheckSkipVerify,
		})
		if err != nil {
			return err
		}
		return a.showServiceResult(i, "registered "+plain(i.ID)+" at "+endpointOf(i)+": "+a.instanceStatus(i))
	})
}

func (a *app) serviceRenewCommand() *cobra.Command {
	var r api.ServiceRenewal
	c := &cobra.Command{
		Use:   "renew ID",
		Short: "Renew the TTL check of an instance",
		Long: `Report that an instance of this node is healthy, or with --fail that it is not. The instance must have a TTL check,
which fails when no report arrives in time.`,
		Example: `  p2pnode service renew worker
  p2pnode service renew worker --fail 'the queue is unreachable'`,
		Args: exactArgs("ID"),
		RunE: func(c *cobra.Command, args []string) error {
			if err := checkServiceNames("ID", args); err != nil {
				return err
			}
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				i, err := node.RenewService(ctx, args[0], r)
				if err != nil {
					return err
				}
				return a.showServiceResult(i, "renewed "+plain(i.ID)+": "+a.instanceStatus(i))
			})
		},
	}
	c.Flags().Var((*nonEmpty)(&r.Failure), "fail", "report a failure with this `REASON`, which all nodes show")
	return c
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
