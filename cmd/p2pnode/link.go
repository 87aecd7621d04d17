package main

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) linkCommand() *cobra.Command {
	var shown string
	var given []string
	c := &cobra.Command{
		Use:   "link [TOPIC]",
		Short: "Print the link with which a peer can subscribe to a topic",
		Long: `Print the link to a published topic, or to any topic of a network without authorities. It holds the network's name, the
topic, the authorities and the addresses of up to three members. It works for as long as one of those members keeps its address, so
give them fixed ports.

A link only reads, and only its topic. In a network without authorities it holds a key for that, so anyone who has the link can
read the whole topic, with its jobs.

Pass it to 'p2pnode run --link', to subscriber.Open in Go, or to follow in JavaScript.

With --show, print what a link holds, and what following it would make this node. That needs no running node.`,
		Example: `  p2pnode link prices >prices.link
  p2pnode link --show @prices.link
  p2pnode run --link "$(cat prices.link)"`,
		Args: argsBetween(0, "TOPIC"),
		RunE: func(c *cobra.Command, args []string) error {
			if c.Flags().Changed("show") {
				return a.inspectLink(shown, args)
			}
			if strings.Contains(firstOf(args...), "p2plink1_") {
				return node.NewError(node.CodeBadUsage, nil, "TOPIC is a link", "to inspect a link, pass it to --show")
			}
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				link, err := node.Link(ctx, firstOf(args...))
				if err != nil {
					return err
				}
				if len(given) > 0 {
					if link, err = linkThrough(ctx, node, link, given); err != nil {
						return err
					}
				}
				a.warnOf(link.Warning)
				if a.json {
					return a.writeJSON(link)
				}
				a.showLink(link.Link)
				if parsed, _ := invite.ParseLink(link.Link); len(given) == 0 && link.Warning == nil {
					a.noteIfPrivate(parsed.Peers)
				}
				return nil
			})
		},
	}
	c.Flags().StringVar(&shown, "show", "", "print what this `LINK` holds; @FILE reads it from a file")
	c.Flags().StringArrayVar(&given, "addr", nil, "HOST:PORT of this node, or multiaddr of a member, to use instead of the detected addresses (repeatable)")
	return c
}

// linkThrough returns link with the given addresses in place of its own.
func linkThrough(ctx context.Context, client *api.Client, link api.Link, given []string) (api.Link, error) {
	info, err := client.Node(ctx)
	if err != nil {
		return link, err
	}
	parsed, err := invite.ParseLink(link.Link)
	if err != nil {
		return link, err
	}
	if parsed.Peers, err = givenPeers(given, info.ID); err != nil {
		return link, err
	}
	if isComplete := parsed.Key != nil || len(parsed.Authorities) > 0; isComplete {
		link.Warning = nil // it was about the addresses
	}
	link.Link = parsed.String()
	return link, nil
}

// showLink prints a link on a line of its own, and notes where it leads.
func (a *app) showLink(text string) {
	a.printf("%s\n", plain(text))
	if link, err := invite.ParseLink(text); err == nil { // otherwise a later release has made it
		a.note("addresses in the link: %s", plain(strings.Join(invite.Token{Peers: link.Peers}.Endpoints(), ", ")))
		if link.Key != nil {
			a.note("anyone who has the link can read the topic %s, but nothing else, and cannot write", plain(link.Topic))
		}
	}
}
