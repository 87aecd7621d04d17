package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node"
)

// netcheckLimit is the timeout of netcheck. It leaves time to connect to a peer and then dial in both directions.
const netcheckLimit = time.Minute

func (a *app) netcheckCommand() *cobra.Command {
	var about, config string
	var every duration
	c := &cobra.Command{
		Use:   "netcheck",
		Short: "Diagnose connectivity to and from this node",
		Long: `Diagnose connectivity in both directions. The node dials its bootstrap peers and asks up to three peers to dial it back. The
report ends with a verdict and a suggested fix. With --peer, test the path to one peer from both sides.
That peer takes part if it is a member, or if you give its address with the secret. This node does not join it.

If no node is running, the command starts a temporary host with the node's configuration and any settings given as flags.
The exit code is 5 if no peer can connect to the node, even through a relay. 'p2pnode errors' explains the code of each cause.`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			check := func() error {
				ctx, cancel := a.deadline(c.Context(), netcheckLimit)
				defer cancel()
				found, err := a.netcheck(ctx, c, config, about)
				if err != nil {
					return err
				}
				return a.showNetcheck(found)
			}
			if !every.set {
				return check()
			}
			return a.repeat(c.Context(), every.d, func() error {
				if err := check(); !errors.As(err, new(saidError)) {
					return err
				}
				return nil
			})
		},
	}
	c.Flags().StringVar(&about, "peer", "", "test the path to this peer from both sides; must be a multiaddr if no node is running")
	c.Flags().Var(&every, "every", "repeat the check at this interval")
	c.Flags().Var((*nonEmpty)(&config), "config", "configuration file to use if no node is running")
	c.Flags().AddFlagSet(hostFlags())
	return c
}

// hostFlags returns the configuration flags of run, except --api, which for netcheck selects the node to query.
func hostFlags() *pflag.FlagSet {
	all, hosts := pflag.NewFlagSet("", pflag.ContinueOnError), pflag.NewFlagSet("", pflag.ContinueOnError)
	config.AddFlags(all)
	all.VisitAll(func(f *pflag.Flag) {
		if f.Name != "api" {
			hosts.AddFlag(f)
		}
	})
	return hosts
}

// netcheck asks the running node for a check. If no node is running, or configuration flags were given, it uses a
// temporary host.
func (a *app) netcheck(ctx context.Context, c *cobra.Command, config, about string) (node.Netcheck, error) {
	if !changed(c) {
		client, err := a.client()
		if err == nil {
			defer client.Close()
			var found node.Netcheck
			found, err = client.Netcheck(ctx, about)
			if err == nil {
				return found, nil
			}
		}
		if e := explain(err, a); e.Code != node.CodeAPINotRunning || a.namedAPI() != "" || a.node != "" {
			return node.Netcheck{}, err
		}
		a.note("no node answers: checking with a temporary host")
	}
	a.ownsFiles = true
	cfg, err := a.loadConfig(config, c.Flags())
	if err != nil {
		return node.Netcheck{}, err
	}
	var info *peer.AddrInfo
	if about != "" {
		addr, secret := bootstrap.CutSecret(about)
		parsed, err := bootstrap.Parse(addr)
		if err != nil {
			return node.Netcheck{}, usageError("--peer %q: without a running node it must be a multiaddr that ends in /p2p/PEER-ID", addr)
		}
		info, cfg.Network.Secret = &parsed, firstOf(secret, cfg.Network.Secret) // the temporary host stores no secret
	}
	found, err := node.NetcheckWithout(ctx, cfg, node.Options{Version: readVersion().Version}, info)
	if locked := (*node.Error)(nil); errors.As(err, &locked) && locked.Code == node.CodeDataDirLocked {
		hint := "the node's API is not responding: try again if the node is starting or stopping, or restart it with the API enabled"
		if changed(c) {
			hint = "a node is already running here; omit the configuration flags to query it: " + a.next("netcheck")
		}
		return found, node.NewError(locked.Code, err, locked.Detail, hint)
	}
	return found, err
}

// changed reports whether any configuration flag was given.
func changed(c *cobra.Command) bool {
	given := c.Flags().Changed("config")
	hostFlags().VisitAll(func(f *pflag.Flag) { given = given || c.Flags().Changed(f.Name) })
	return given
}

func (a *app) showNetcheck(c node.Netcheck) error {
	switch {
	case a.json:
		if err := a.writeJSON(c); err != nil {
			return err
		}
	case a.quiet:
		for _, cause := range c.Causes {
			a.printf("%s\n", plain(cause.Code))
		}
	default:
		a.showFindings(c)
		a.printf("\nverdict: %s\n", plain(c.Verdict))
		for _, cause := range c.Causes {
			a.printf("%-15s  %s\n", plain(cause.Code), plain(cause.Detail))
		}
		if c.ToDo != "" {
			a.printf("to do:   %s\n", plain(c.ToDo))
		}
	}
	if c.Status == node.CheckFail {
		return saidError{node.ExitCheck}
	}
	return nil
}

func (a *app) showFindings(c node.Netcheck) {
	line := func(name, format string, args ...any) {
		a.printf("%-13s  %s\n", name, plain(fmt.Sprintf(format, args...)))
	}
	if c.Peer == nil {
		line("udp", "%s", firstOf(c.UDP, "unknown: no peer was dialled over UDP"))
		line("tcp", "%s", firstOf(c.TCP, "unknown: no peer was dialled over TCP"))
	}
	line("router", "%s", routerLine(c.Router))
	if c.Router.Forwards {
		line("port mapping", "%s", firstOf(strings.Join(c.Router.Forwarded, " "), "the gateway supports port mapping, but no port is mapped"))
	} else {
		line("port mapping", "none: no gateway offers it")
	}
	name := "addresses"
	for _, addr := range c.Addresses {
		why := ""
		if addr.Why != "" {
			why = ": " + addr.Why
		}
		line(name, "%-11s  %s%s", addr.Verdict, addr.Addr, why)
		name = ""
	}
	name = "relay"
	for _, r := range c.Relays {
		if r.Held {
			line(name, "reservation at %s", shortID(r.Peer))
		} else {
			line(name, "no reservation at %s: %s", shortID(r.Peer), r.Why)
		}
		name = ""
	}
	if c.HolePunch.Tried > 0 {
		line("hole punching", "succeeded with %d of %s", c.HolePunch.Worked, count(c.HolePunch.Tried, "peer"))
	}
	a.showDials(c)
	if c.Clock != nil {
		line("clock", "%s relative to peers", offset(c.Clock))
	}
}

// showDials prints the results of dialling peers and, for a single peer, of its dial-backs.
func (a *app) showDials(c node.Netcheck) {
	show := func(name string, dials []node.Dial) {
		for _, d := range dials {
			what := "answers in " + short(seconds(d.Seconds))
			if d.Why != "" {
				what = d.Why
			}
			a.printf("%-13s  %s %s: %s\n", name, shortID(d.Peer), plain(d.Addr), plain(what))
			name = ""
		}
	}
	if c.Peer == nil {
		show("peers", c.Dials)
		return
	}
	show("from here", c.Dials)
	for _, w := range c.Witnesses {
		if w.Why != "" {
			a.printf("%-13s  %s\n", "from there", plain(w.Why))
		}
		show("from there", w.Dials)
	}
	if c.Peer.Path != "" {
		a.printf("%-13s  %s %s\n", "connected", c.Peer.Path, way(c.Peer.Path, c.Peer.Transport, c.Peer.Addr))
	}
}

func routerLine(r node.RouterCheck) string {
	seen := strings.Join(r.SeenAs, ", ")
	switch {
	case seen == "":
		return "unknown: no public peer has reported an observed address"
	case !r.Before:
		return "none: peers observe this node at its own address " + seen
	}
	ports := "the NAT's mapping behaviour is not known yet"
	switch firstOf(r.UDPMapping, r.TCPMapping) {
	case node.NATSame:
		ports = "same port for every destination (hole punching is possible)"
	case node.NATVaries:
		ports = "different port for each destination (hole punching is not possible)"
	}
	return fmt.Sprintf("yes: peers observe this node at %s; %s", seen, ports)
}
