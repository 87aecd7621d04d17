package main

import (
	"context"
	"fmt"
	"time"

	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) pingCommand() *cobra.Command {
	var times int
	c := &cobra.Command{
		Use:   "ping PEER",
		Short: "Ping a peer and show the path of each reply",
		Long: `Ping a peer once per second. Each reply shows its path: the relay, or the transport and address of a direct connection. The node
connects to the peer first if necessary. PEER may also be HOST[:PORT]. The exit code is 7 if no reply arrives.`,
		Args: exactArgs("PEER"),
		RunE: func(c *cobra.Command, args []string) error {
			if times < 1 {
				return usageError("--count %d: must be above zero", times)
			}
			return a.talk(c.Context(), 0, func(ctx context.Context, node *api.Client) error {
				who, _ := bootstrap.CutSecret(args[0]) // a diagnostic joins no network
				return a.ping(ctx, node, who, times)
			})
		},
	}
	c.Flags().IntVarP(&times, "count", "c", 3, "number of pings to send")
	return c
}

func (a *app) ping(ctx context.Context, c *api.Client, who string, times int) error {
	var sent, answered int
	var least, most, sum time.Duration
	var last api.Pong
	for p, err := range c.Ping(ctx, who, times) {
		if err != nil {
			return err
		}
		sent++
		if rtt := seconds(p.Seconds); p.Path != "" {
			if answered == 0 || rtt < least {
				least = rtt
			}
			answered, most, sum = answered+1, max(most, rtt), sum+rtt
		}
		if err := a.showPong(p, last); err != nil {
			return err
		}
		last = p
	}
	if err := ended(ctx); err != nil {
		return err
	}
	if err := ctx.Err(); sent == 0 && err != nil {
		return err // interrupted while the node was still connecting to the peer
	}
	if answered == 0 {
		return node.NewError(node.CodeTimeout, nil, fmt.Sprintf("no answer to %s", count(sent, "ping")), a.next("netcheck", "--peer", who))
	}
	if !a.json && !a.quiet {
		a.printf("%d sent, %d answered, min/avg/max %s/%s/%s\n", sent, answered, short(least), short(sum/time.Duration(answered)), short(most))
	}
	return nil
}

// showPong prints the result of one ping. last is the previous result.
func (a *app) showPong(p, last api.Pong) error {
	switch {
	case a.json:
		return a.writeJSON(p)
	case a.quiet:
	case p.Path == "":
		a.printf("no pong from %s: %s\n", called(p.Name, p.ID), plain(p.Error))
	default:
		found := ""
		if p.Path == "direct" && last.Path == "relay" {
			found = "   (direct path found)"
		}
		a.printf("pong from %s %s in %s%s\n", called(p.Name, p.ID), way(p.Path, p.Transport, p.Addr), short(seconds(p.Seconds)), found)
	}
	return nil
}

// called formats a peer's name, if it has one, and its abbreviated ID.
func called(name, id string) string {
	if name == "" {
		return shortID(id)
	}
	return fmt.Sprintf("%s (%s)", cell(name, 20), shortID(id))
}

// way describes the route of a connection: its relay, or its transport and remote address.
func way(path, transport, addr string) string {
	m, err := multiaddr.NewMultiaddr(addr)
	if err != nil {
		return "via " + plain(transport)
	}
	if path == "relay" {
		relay, _ := m.ValueForProtocol(multiaddr.P_P2P)
		return "via relay " + shortID(relay)
	}
	if _, hostport, err := manet.DialArgs(m); err == nil {
		addr = hostport
	}
	return fmt.Sprintf("via %s %s", plain(transport), plain(addr))
}

// short formats a round-trip time: 300µs, 11ms, 1.2s.
func short(d time.Duration) string {
	if d < time.Millisecond {
		return d.Round(10 * time.Microsecond).String()
	}
	return span(d)
}
