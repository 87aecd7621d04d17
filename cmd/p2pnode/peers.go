package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) peersCommand() *cobra.Command {
	var sort string
	var full bool
	run := func(c *cobra.Command, _ []string) error {
		less, ok := peerOrders[sort]
		if !ok {
			return usageError("--sort %q: must be id, rtt or age", sort)
		}
		return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
			peers, err := node.Peers(ctx)
			if err != nil {
				return err
			}
			slices.SortStableFunc(peers, less)
			return a.showPeers(peers, full, time.Now())
		})
	}
	flags := func(c *cobra.Command) *cobra.Command {
		c.Flags().StringVar(&sort, "sort", "id", "sort order: id, rtt or age")
		c.Flags().BoolVar(&full, "full", false, "show full peer IDs")
		return c
	}
	ls := flags(&cobra.Command{
		Use: "ls", Short: "List the connected peers", Args: exactArgs(), RunE: run,
		Long: `List the connected peers. RTT is from a ping of the last 15 s. The command waits up to 2.5 s for the replies; to see the RTT of a
slower peer, repeat it.

WHY says what this node keeps the peer for:
  bootstrap   the configuration names it
  neighbour   discovery has chosen it
  beats       they exchange heartbeats
  partner     both hold a topic that few members have
  shortcut    it shortens the paths of changes
  voter       both are voters
  request     a query or a call to a voter is running
  relay       it relays for this node
  reader      it reads the published topics
  subscriber  it is admitted, but only listens
  source      this node reads from it

If the node does not need the peer at present, WHY says how it came to be connected: for one of the reasons above, for a "sync", a
DHT "lookup", the "rendezvous", an "invite" or a "command" such as ping. "inbound" means that the peer has dialled, and "other" that
libp2p has, for example to reach a member through its relay. A peer that is listed under MESH is kept for gossipsub too.`,
	})
	peers := parent("peers", "List, connect and disconnect peers", ls, a.peersConnectCommand(), a.peersDisconnectCommand())
	peers.RunE = run
	return flags(peers)
}

func (a *app) peersConnectCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "connect ADDR",
		Short: "Connect to a peer",
		Long: `Connect to a peer now, ignoring any dial backoff. ADDR is HOST[:PORT], a multiaddr, or the name or ID of a member,
in which case all of its known addresses are tried. If the connection fails, the error gives the reason for each address.

A node that has no network yet joins that of the peer. The command never merges two networks.`,
		Args: exactArgs("ADDR"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.talk(c.Context(), connectTimeout, func(ctx context.Context, node *api.Client) error {
				p, err := node.Connect(ctx, args[0])
				switch {
				case err != nil:
					return err
				case a.json:
					return a.writeJSON(p)
				case !a.quiet:
					a.printf("connected to %s %s\n", called(p.Name, p.ID), way(p.Path, p.Transport, p.Addr))
				}
				return nil
			})
		},
	}
}

// connectTimeout leaves the node time to try all addresses of a peer.
const connectTimeout = 20 * time.Second

func (a *app) peersDisconnectCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "disconnect PEER",
		Short: "Close the connections to a peer; the node may reconnect automatically",
		Args:  exactArgs("PEER"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				id, err := node.Disconnect(ctx, args[0])
				switch {
				case err != nil:
					return err
				case a.json:
					return a.writeJSON(struct {
						ID string `json:"id"`
					}{id})
				case !a.quiet:
					a.printf("disconnected from %s\n", shortID(id))
				}
				return nil
			})
		},
	}
}

var peerOrders = map[string]func(x, y api.Peer) int{
	"id":  func(x, y api.Peer) int { return strings.Compare(x.ID, y.ID) },
	"age": func(x, y api.Peer) int { return x.Since.Compare(y.Since.Time) },
	"rtt": func(x, y api.Peer) int {
		switch {
		case x.RTTSeconds == nil && y.RTTSeconds == nil:
			return 0
		case x.RTTSeconds == nil:
			return 1
		case y.RTTSeconds == nil || *x.RTTSeconds < *y.RTTSeconds:
			return -1
		default:
			return 1
		}
	},
}

func (a *app) showPeers(peers []api.Peer, full bool, now time.Time) error {
	switch {
	case a.json:
		return a.writeJSON(struct {
			Schema string     `json:"schema"`
			Peers  []api.Peer `json:"peers"`
		}{"p2pnode.peers/v1", orEmpty(peers)})
	case a.quiet:
		for _, p := range peers {
			a.printf("%s\n", p.ID)
		}
		return nil
	}
	t := a.table("PEER", "NAME", "DIR", "TRANSPORT", "PATH", "RTT", "MESH", "AGENT", "AGE", "TREES", "WHY")
	relayed := 0
	for _, p := range peers {
		if p.Path == "relay" {
			relayed++
		}
		rtt := none
		if p.RTTSeconds != nil {
			rtt = span(seconds(*p.RTTSeconds))
		}
		t.row(a.id(p.ID, full), cell(p.Name, 20), p.Direction, p.Transport, p.Path, rtt,
			cell(strings.Join(p.Mesh, ","), 30), cell(p.Agent, 24), age(p.Since.Time, now), useByTrees(p), cell(strings.Join(p.Why, ","), 60))
	}
	if len(peers) > 0 {
		if err := t.write(); err != nil {
			return err
		}
	}
	a.printf("%s (%d direct, %d relayed)\n", count(len(peers), "peer"), len(peers)-relayed, relayed)
	return nil
}

func useByTrees(p api.Peer) string {
	switch {
	case p.Avoided:
		return "avoided"
	case p.Shortcut:
		return "shortcut"
	}
	return none
}

// id formats a peer ID for a table, abbreviated unless full is set.
func (a *app) id(id string, full bool) string {
	if full {
		return plain(id)
	}
	return shortID(id)
}

// count formats n followed by thing, with an "s" appended unless n is 1.
func count(n int, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return fmt.Sprintf("%d %ss", n, thing)
}

// orEmpty replaces a nil slice by an empty one, so that it is encoded in JSON as [] rather than null.
func orEmpty[T any](s []T) []T {
	if s == nil {
		return []T{}
	}
	return s
}
